/** Asks where a queue shall go: to a shard with room, to a chosen one, or to that of another queue. */
import { useState } from "preact/hooks";
import type { Destination } from "../../../api/cluster";
import { loadShards } from "../../../api/overview";
import { Field } from "../../../components/field";
import { FormDialog } from "../../../components/form-dialog";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";

interface Props {
  queue: string;
  from: number;
  onSubmit: (destination: Destination) => Promise<void>;
  onClose: () => void;
}

const ANY = "";
const BESIDE = "with";

export function MoveDialog({ queue, from, onSubmit, onClose }: Props) {
  const texts = t.value.queueShard;
  const shards = useLive(loadShards, "", null).value ?? [];
  const [choice, setChoice] = useState(ANY);
  const [other, setOther] = useState("");
  const destination = choice === ANY ? {} : choice === BESIDE ? { with: other } : { shard: Number(choice) };
  const isComplete = choice !== BESIDE || other !== "";
  return (
    <FormDialog
      name="move-queue"
      title={texts.titleOf(queue)}
      about={texts.about}
      action={texts.move}
      onSubmit={isComplete ? () => onSubmit(destination) : null}
      onClose={onClose}
    >
      <label class="destination">
        {texts.destination}
        <select value={choice} onChange={(event) => setChoice(event.currentTarget.value)}>
          <option value={ANY}>{texts.any}</option>
          <option value={BESIDE}>{texts.beside}</option>
          {shards.filter(({ group }) => group !== from).map(({ group, replicas, queues }) => (
            <option key={group} value={String(group)}>{texts.option(count(group), replicas.map(({ node }) => node).join(", "), count(queues))}</option>
          ))}
        </select>
      </label>
      {choice === BESIDE && <Field name="with" label={texts.other} value={other} onInput={(event) => setOther(event.currentTarget.value)} />}
    </FormDialog>
  );
}
