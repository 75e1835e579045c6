/** Reads the stream in which the node tells the answers to several questions again and again. */
import { answerTo } from "./client";

/** What a question would be answered with now. */
export interface Told {
  status: number;
  body: unknown;
}

/** A node says something every few seconds. After such a silence, something on the way holds the stream back. */
const SILENCE_MS = 12_000;

/** Hear answers until the stream ends. Raises an error if it breaks. */
export async function hear(
  questions: readonly string[], signal: AbortSignal, onAnswer: (question: string, told: Told) => void, onRound: () => void,
): Promise<void> {
  const broken = new AbortController();
  const query = { ask: JSON.stringify(questions.map((url) => url.replace(/^api\//, ""))) };
  const response = await answerTo(["news"], { query, signal: AbortSignal.any([signal, broken.signal]) });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const timer = setTimeout(() => broken.abort(new Error("the node is silent")), SILENCE_MS);
    const { value, done } = await reader.read().finally(() => clearTimeout(timer));
    if (done) return;
    const events = (rest + value).split("\n\n");
    rest = events.pop() ?? "";
    for (const event of events) {
      const [, name, data = ""] = /^event: (\w+)\ndata: ?(.*)$/.exec(event) ?? [];
      if (name === "round") onRound();
      if (name === "answer") {
        const [number, status, body] = JSON.parse(data) as [number, number, unknown];
        onAnswer(questions[number] ?? "", { status, body });
      }
    }
  }
}
