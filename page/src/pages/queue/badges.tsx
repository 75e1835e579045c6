/** What is wrong with a queue, and then its features. */
import { Fragment } from "preact";
import type { Queue } from "../../api/queues";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

export function QueueBadges({ queue }: { queue: Queue }) {
  const texts = t.value.queues;
  const { state, leader, members, online, messages_growth: growth, messages_lost_recently: lost = 0 } = queue;
  const isUp = state !== "down";
  const features = [...(queue.exclusive ? ["exclusive"] : queue.auto_delete ? ["auto_delete"] : []), ...queue.features];
  const badges = [
    !isUp && ["bad", texts.down],
    // A list leaves out what is null.
    isUp && leader == null && ["bad", t.value.shards.none],
    state === "paused" && ["warn", t.value.pause.state],
    isUp && online.length < members.length && ["warn", texts.replicas(count(online.length), count(members.length))],
    lost > 0 && ["bad", texts.losing, t.value.attention.lost(count(lost))],
    growth > 0 && ["warn", texts.growing, texts.growth(count(growth))],
    queue.held_by?.startsWith("x-") === true && ["", t.value.keys.heldBack(queue.held_by), t.value.keys.reasons[queue.held_by]],
    ...features.map((name) => [name === "misspelled" ? "warn" : "", ...(texts.features[name] ?? [name])]),
  ].filter((badge) => badge !== false);
  return (
    <span class="badges">
      {badges.map(([tone, text, title]) => <Fragment key={text}>{" "}<span class={`badge ${tone}`} title={title}>{text}</span></Fragment>)}
    </span>
  );
}
