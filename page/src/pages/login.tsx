/** The login form. */
import { useState } from "preact/hooks";
import { ApiError, tryLogin } from "../api/client";
import { Preferences } from "../components/preferences";
import { basicAuth, isExpired, logIn, login } from "../state/session";
import { t } from "../i18n";

export function LoginPage() {
  const texts = t.value.login;
  const lastUser = login.value?.user ?? "";
  const [failure, setFailure] = useState<ApiError | null>(null);
  const [isBusy, setBusy] = useState(false);

  async function submit(event: SubmitEvent) {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const authorization = basicAuth(String(form.get("user")), String(form.get("password")));
    setBusy(true);
    try {
      const { name, tags } = await tryLogin(authorization);
      logIn({ user: name, authorization, tags });
    } catch (error) {
      setFailure(error as ApiError);
      setBusy(false);
    }
  }

  return (
    <main class="login">
      <form class="card" onSubmit={submit}>
        <h1>Warren</h1>
        {isExpired.value && <p class="stale">{texts.expired}</p>}
        <label>{texts.user}<input name="user" autocomplete="username" required autofocus={lastUser === ""} defaultValue={lastUser} /></label>
        <label>{texts.password}<input name="password" type="password" autocomplete="current-password" autofocus={lastUser !== ""} /></label>
        <p role="alert" class="error">{failure !== null && errorMessage(failure)}</p>
        <button type="submit" class="main" disabled={isBusy}>{texts.submit}</button>
      </form>
      <Preferences />
    </main>
  );
}

function errorMessage(error: ApiError): string {
  if (error.status === 0) return t.value.login.unreachable;
  return (t.value.login.errors as Record<string, string>)[error.message] ?? error.message;
}
