/** A button for what cannot be undone: it asks first, and says if the node has refused. */
import { useState } from "preact/hooks";
import { useDeed } from "../state/action";
import { Question } from "./confirm-dialog";

interface Props {
  /** What the button does. */
  deed: string;
  /** The same for people who cannot see where the button stands. */
  label?: string;
  /** What the question says. It may be made when somebody asks. */
  question: string | (() => Promise<string>);
  onYes: () => Promise<unknown>;
  isPlain?: boolean;
}

export function Careful({ deed, label, question, onYes, isPlain = false }: Props) {
  const [asked, setAsked] = useState<string | null>(null);
  const { error, run } = useDeed();
  return (
    <>
      <button
        type="button"
        class={isPlain ? "" : "danger"}
        aria-label={label}
        onClick={() => run(async () => setAsked(typeof question === "string" ? question : await question()))}
      >
        {deed}
      </button>
      <span role="alert" class="error">{error}</span>
      {asked !== null && (
        <Question
          text={asked}
          deed={deed}
          onYes={() => { setAsked(null); void run(onYes); }}
          onNo={() => setAsked(null)}
        />
      )}
    </>
  );
}
