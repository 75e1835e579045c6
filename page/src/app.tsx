/**
 * Who has not logged in sees the login, wherever the address leads. After it, the address is still the same.
 *
 * If the login expires, the page is only hidden. So what somebody has typed is still there after the next login.
 */
import { isExpired, login } from "./state/session";
import { Inside } from "./layout";
import { LoginPage } from "./pages/login";

export function App() {
  const user = login.value?.user;
  const isAsking = user === undefined || isExpired.value;
  return (
    <>
      {isAsking && <LoginPage />}
      {user !== undefined && <div class={isAsking ? "away" : ""}><Inside key={user} /></div>}
    </>
  );
}
