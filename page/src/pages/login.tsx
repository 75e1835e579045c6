/** Asks for a user and a password. */
import { useState } from "preact/hooks";
import { ApiError, tryLogin } from "../api/client";
import { Looks } from "../components/preferences";
import { authorizationOf, isExpired, logIn, login } from "../state/session";
import { t } from "../i18n";

export function LoginPage() {
  const texts = t.value.login;
  const known = login.value?.user ?? "";
  const [refused, setRefused] = useState<ApiError | null>(null);
  const [isAsking, setAsking] = useState(false);

  async function enter(event: SubmitEvent) {
    event.preventDefault();
    const given = new FormData(event.currentTarget as HTMLFormElement);
    const authorization = authorizationOf(String(given.get("user")), String(given.get("password")));
    setAsking(true);
    try {
      const { name, tags } = await tryLogin(authorization);
      logIn({ user: name, authorization, tags });
    } catch (error) {
      setRefused(error as ApiError);
      setAsking(false);
    }
  }

  return (
    <main class="login">
      <form class="card" onSubmit={enter}>
        <h1>Warren</h1>
        {isExpired.value && <p class="stale">{texts.expired}</p>}
        <label>{texts.user}<input name="user" autocomplete="username" required autofocus={known === ""} defaultValue={known} /></label>
        <label>{texts.password}<input name="password" type="password" autocomplete="current-password" autofocus={known !== ""} /></label>
        <p role="alert" class="error">{refused !== null && reasonOf(refused)}</p>
        <button type="submit" class="main" disabled={isAsking}>{texts.enter}</button>
      </form>
      <Looks />
    </main>
  );
}

function reasonOf(error: ApiError): string {
  if (error.status === 0) return t.value.login.unanswered;
  return (t.value.login.refusals as Record<string, string>)[error.message] ?? error.message;
}
