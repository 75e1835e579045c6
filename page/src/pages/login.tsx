/** The login: the button for single sign-on, the form for a password, or both. */
import { useEffect, useState } from "preact/hooks";
import { ApiError, tryLogin } from "../api/client";
import { signIn } from "../api/logins";
import { Preferences } from "../components/preferences";
import { basicAuth, isExpired, logIn, login } from "../state/session";
import { hasPasswordForm, hasSignOn, notice } from "../state/sign-on";
import { t } from "../i18n";

export function LoginPage() {
  const texts = t.value.login;
  const lastUser = login.value?.grant === undefined ? login.value?.user ?? "" : "";
  const [failure, setFailure] = useState<ApiError | null>(null);
  const [isBusy, setBusy] = useState(false);
  // What was said about one login is not for the next.
  useEffect(() => () => void (notice.value = null), []);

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
        {hasSignOn && (
          <>
            <p role="alert" class="error">{notice.value !== null && texts.notices[notice.value.kind](notice.value.message)}</p>
            <button type="button" class="main" autofocus={lastUser === ""} onClick={signIn}>{texts.signOn}</button>
          </>
        )}
        {hasSignOn && hasPasswordForm && <p class="hint">{texts.orPassword}</p>}
        {hasPasswordForm && (
          <>
            <label>{texts.user}<input name="user" autocomplete="username" required autofocus={lastUser === "" && !hasSignOn} defaultValue={lastUser} /></label>
            <label>{texts.password}<input name="password" type="password" autocomplete="current-password" autofocus={lastUser !== ""} /></label>
            <p role="alert" class="error">{failure !== null && errorMessage(failure)}</p>
            <button type="submit" class={hasSignOn ? "" : "main"} disabled={isBusy}>{texts.submit}</button>
          </>
        )}
      </form>
      <Preferences />
    </main>
  );
}

function errorMessage(error: ApiError): string {
  if (error.status === 0) return t.value.login.unreachable;
  return (t.value.login.errors as Record<string, string>)[error.message] ?? error.message;
}
