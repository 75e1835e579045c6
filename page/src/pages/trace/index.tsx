/** Where a message went: the answer for the id in the URL, or without one the recent losses and the rules. */
import { searches } from "../../components/trace-box";
import { t } from "../../i18n";
import { linkTo, route } from "../../state/router";
import { isPolicymaker } from "../../state/session";
import { escapeUnprintable } from "../../components/payload";
import { Answer } from "./answer";
import { HarmlessDrops } from "./harmless";
import { LossList } from "./losses";
import { Rules } from "./rules";

export function TracePage() {
  const texts = t.value.trace;
  const { id, vhost, queue } = route.value.query;
  if (id) {
    return (
      <>
        <h1>{texts.of(escapeUnprintable(id))}</h1>
        <Answer key={`${searches.value} ${id}`} id={id} />
        <a href={linkTo(["trace"])}>{isPolicymaker() ? texts.lossesAndRules : texts.losses}</a>
      </>
    );
  }
  return (
    <>
      <h1>{texts.title}</h1>
      <p class="hint about">{texts.about}</p>
      {isPolicymaker() && <Rules />}
      <LossList key={JSON.stringify([vhost, queue])} vhost={vhost} queue={queue} />
      <HarmlessDrops vhost={vhost} queue={queue} />
    </>
  );
}
