/** Which logins the node offers, and what single sign-on has to tell the user. */
import { signal } from "@preact/signals";

/** The node writes them into the document. */
const LOGINS = (document.querySelector<HTMLMetaElement>('meta[name="logins"]')?.content ?? "password").split(" ");

export const hasSignOn = LOGINS.includes("sso");
export const hasPasswordForm = LOGINS.includes("password");

export type NoticeKind = "failed" | "insecure" | "wrongState" | "wrongIssuer" | "wrongClock" | "denied" | "noTag" | "noRefresh" | "providerSession";

/** `kind` selects a text, and `message` is the detail in it. */
export class SignOnNotice extends Error {
  constructor(readonly kind: NoticeKind, detail = "") {
    super(detail);
  }
}

export const notice = signal<SignOnNotice | null>(null);
