/**
 * Shows the login form, at any URL, until a user is logged in.
 *
 * When the login expires the page is hidden, not unmounted, so that what was typed survives the next login.
 */
import { isExpired, login } from "./state/session";
import { Layout } from "./layout";
import { LoginPage } from "./pages/login";

export function App() {
  const user = login.value?.user;
  const needsLogin = user === undefined || isExpired.value;
  return (
    <>
      {needsLogin && <LoginPage />}
      {user !== undefined && <div class={needsLogin ? "suspended" : ""}><Layout key={user} /></div>}
    </>
  );
}
