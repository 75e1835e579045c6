/**
 * One stream for all that the page shows. The node tells what has changed, so the page need not ask again and again.
 *
 * Whoever loads data does not notice: `ask` gets the answer from here if it has come already (api/client.ts).
 */
import { hear, type Told } from "../api/watch";

interface Follower {
  questions: ReadonlySet<string>;
  onRound: () => void;
  /** `isUrgent`: somebody has come back to the page. */
  onBreak: (isUrgent: boolean) => void;
}

/** So long others have time to say what they want, too, before a new stream begins. */
const PAUSE_MS = 100;

const followers = new Set<Follower>();
const answers = new Map<string, Told>();
let stream: AbortController | null = null;
let timer: ReturnType<typeof setTimeout> | undefined;

/** What was asked with a signal, and whether answers of the stream are good enough for it. */
const asked = new WeakMap<AbortSignal, { questions: Set<string>; isTold: boolean }>();

/** A signal for one load. `isTold`: the answers may be those of the stream. */
export function signalFor(ended: AbortSignal, isTold: boolean): AbortSignal {
  const signal = AbortSignal.any([ended]);
  asked.set(signal, { questions: new Set(), isTold });
  return signal;
}

/** Note a question, and give its answer if the stream has told it. */
export function told(question: string, signal: AbortSignal | undefined): Told | undefined {
  const load = signal && asked.get(signal);
  load?.questions.add(question);
  return load?.isTold ? answers.get(question) : undefined;
}

/** Be told after each round of answers to all that was asked with a signal. Returns what ends it. */
export function follow(signal: AbortSignal, onRound: () => void, onBreak: Follower["onBreak"]): () => void {
  const follower = { questions: asked.get(signal)?.questions ?? new Set<string>(), onRound, onBreak };
  const isNew = ![...follower.questions].every((question) => wanted().includes(question));
  followers.add(follower);
  if (isNew || stream === null) begin();
  return () => followers.delete(follower);
}

function wanted(): string[] {
  return [...new Set([...followers].flatMap((each) => [...each.questions]))];
}

function begin(): void {
  clearTimeout(timer);
  timer = setTimeout(listen, PAUSE_MS);
}

async function listen(): Promise<void> {
  stream?.abort();
  const own = (stream = new AbortController());
  answers.clear();
  const questions = wanted();
  if (questions.length === 0 || document.hidden) {
    stream = null;
    return;
  }
  try {
    await hear(questions, own.signal, (question, answer) => answers.set(question, answer), () => {
      for (const { onRound } of [...followers]) onRound();
    });
    if (stream === own) begin();
  } catch {
    if (stream !== own) return;
    stream = null;
    askAnew(false);
  }
}

/** Without a stream, each follower asks for itself, and follows a new stream when it has an answer. */
function askAnew(isUrgent: boolean): void {
  const left = [...followers];
  followers.clear();
  for (const { onBreak } of left) onBreak(isUrgent);
}

// Nobody looks at a page in the background. It costs the node nothing, and asks at once when somebody comes back.
document.addEventListener("visibilitychange", () => {
  stream?.abort();
  stream = null;
  if (!document.hidden) askAnew(true);
});
