/** Declares a durable queue, and opens its page. */
import { useState } from "preact/hooks";
import { declareQueue } from "../../api/queues";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";
import { useAccess } from "../../state/access";
import { VhostSelect } from "../../components/vhost-select";

export function NewQueue() {
  const texts = t.value.queues.new;
  const [error, setError] = useState("");
  const vhosts = useAccess().vhosts("configure");

  async function create(event: SubmitEvent) {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    const [vhost, name] = [String(fields.get("vhost")), String(fields.get("name"))];
    try {
      await declareQueue(vhost, name);
      location.hash = linkTo(["queues", vhost, name]);
    } catch (failure) {
      setError(errorMessage(failure as Error));
    }
  }

  if (vhosts.length === 0) return null;
  return (
    <details class="new">
      <summary>{texts.title}</summary>
      <form class="row" onSubmit={create}>
        <label>{texts.name} <input name="name" required maxLength={255} /></label>
        <VhostSelect label={texts.vhost} vhosts={vhosts} />
        <button type="submit">{texts.make}</button>
        <p role="alert" class="error">{error}</p>
      </form>
    </details>
  );
}
