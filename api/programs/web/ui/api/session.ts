// The user's credentials. They are sent as a header and never as a cookie, so another site's requests do not carry them.

import { useSyncExternalStore } from "react";
import { finishSignIn, type Provider } from "./oidc";

interface Settings {
  /** Whether `reckon console` serves the page, and not a server. */
  proxy: boolean;
  /** The namespace of the kubeconfig's context. */
  namespace?: string | null;
  oidc?: Provider | null;
}

const TOKEN = "reckon.token";
/** In the storage that all tabs share, it changes with each sign-out. A tab keeps its value of the time of the sign-in. */
const SIGN_OUT = "reckon.signOut";
const listeners = new Set<() => void>();

export const session: { settings: Settings; error: string } = { settings: { proxy: false }, error: "" };

/** A proxy's key ends with its process, and all tabs share it. A user's token stays in its tab. */
const storage = () => (session.settings.proxy ? localStorage : sessionStorage);

export function token(): string | null {
  // A duplicated tab has a copy of the token, and may have been asleep during the sign-out.
  if (sessionStorage.getItem(SIGN_OUT) !== localStorage.getItem(SIGN_OUT)) sessionStorage.removeItem(TOKEN);
  return storage().getItem(TOKEN);
}

export function setToken(value: string | null) {
  const lastSignOut = localStorage.getItem(SIGN_OUT);
  if (lastSignOut === null) sessionStorage.removeItem(SIGN_OUT);
  else sessionStorage.setItem(SIGN_OUT, lastSignOut);

  if (value === null) storage().removeItem(TOKEN);
  else storage().setItem(TOKEN, value);
  for (const listener of listeners) listener();
}

/** Signs out every tab of this console. */
export function signOut() {
  localStorage.setItem(SIGN_OUT, crypto.randomUUID());
  setToken(null);
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  window.addEventListener("storage", listener);
  return () => {
    listeners.delete(listener);
    window.removeEventListener("storage", listener);
  };
}

export const useToken = () => useSyncExternalStore(subscribe, token);

/** Takes the key that `reckon console` put into the URL, or the answer of an identity provider. */
export async function startSession() {
  try {
    session.settings = await (await fetch("/console/settings.json")).json();
    const fragment = new URLSearchParams(location.hash.slice(1));
    if (session.settings.proxy && location.hash) {
      history.replaceState(null, "", location.pathname + location.search);
      const key = await workingKey(fragment.get("key"));
      if (key) setToken(key);
    } else if (session.settings.oidc && location.pathname === "/console/callback") {
      setToken(await finishSignIn(session.settings.oidc));
    }
  } catch (error) {
    session.error = error instanceof Error ? error.message : String(error);
  }
}

/** Exchanges the URL's key for the proxy's. A wrong one, as in another site's link, does not replace a key that works. */
async function workingKey(key: string | null): Promise<string | undefined> {
  if (!key) return undefined;
  const response = await fetch("/console/session", { method: "POST", headers: { Authorization: `Bearer ${key}` } });
  return response.ok ? response.text() : undefined;
}
