/** The login: the button for single sign-on, the form for a password, or both. */
import { useEffect } from "preact/hooks";
import { ApiError, tryLogin } from "../api/client";
import { signIn } from "../api/logins";
import { Form } from "../components/form";
import { Preferences } from "../components/preferences";
import { Submit } from "../components/submit";
import { useAction } from "../hooks/action";
import type { Values } from "../hooks/form";
import { basicAuth, isExpired, logIn, login } from "../state/session";
import { hasPasswordForm, hasSignOn, notice } from "../state/sign-on";
import { t } from "../i18n";

export function LoginPage() {
  const texts = t.value.login;
  const lastUser = login.value?.grant === undefined ? login.value?.user ?? "" : "";
  const signOn = useAction();
  // What was said about one login is not for the next.
  useEffect(() => () => void (notice.value = null), []);
  return (
    <main class="login">
      <Form name="login" class="card" onSubmit={logInWithPassword}>
        <h1>Warren</h1>
        {isExpired.value && <p class="stale">{texts.expired}</p>}
        {hasSignOn && (
          <>
            <p role="alert" class="error">{notice.value !== null && texts.notices[notice.value.kind](notice.value.message)}</p>
            <button type="button" class="main" autofocus={lastUser === ""} aria-disabled={signOn.state === "busy"} onClick={() => signOn.run(signIn)}>
              {texts.signOn}
            </button>
          </>
        )}
        {hasSignOn && hasPasswordForm && <p class="hint">{texts.orPassword}</p>}
        {hasPasswordForm && (
          <>
            <label>{texts.user}<input name="user" autocomplete="username" required autofocus={lastUser === "" && !hasSignOn} defaultValue={lastUser} /></label>
            <label>{texts.password}<input name="password" type="password" autocomplete="current-password" autofocus={lastUser !== ""} /></label>
            <Submit action={texts.submit} {...(!hasSignOn && { class: "main" })} />
          </>
        )}
      </Form>
      <Preferences />
    </main>
  );
}

async function logInWithPassword({ user = "", password = "" }: Values): Promise<void> {
  const authorization = basicAuth(user, password);
  const { name, tags } = await tryLogin(authorization).catch((error: ApiError) => {
    // Elsewhere this status means a missing permission.
    throw error.status === 401 ? new Error((t.value.login.errors as Record<string, string>)[error.message] ?? error.message) : error;
  });
  logIn({ user: name, authorization, tags });
}
