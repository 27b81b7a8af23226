// Asks for a token, or offers the identity provider.

import { useMutation } from "@tanstack/react-query";
import { beginSignIn } from "../api/oidc";
import { session, setToken } from "../api/session";

export function SignIn() {
  const { proxy, oidc } = session.settings;
  const provider = useMutation({ mutationFn: beginSignIn });
  const error = provider.error?.message ?? session.error;
  const submit = (form: FormData) => {
    session.error = "";
    setToken(String(form.get("token")).trim());
  };
  return (
    <main className="sign-in card">
      <h1 className="brand">
        <img src="/console/icon.svg" alt="" /> Reckon
      </h1>
      {error && (
        <p className="banner" role="alert">
          Not signed in: {error}.
        </p>
      )}
      {proxy ? (
        <p>
          Open the link that <code>reckon console</code> printed when it started. It has the key to this page.
        </p>
      ) : (
        <>
          {oidc && (
            <button type="button" className="primary" onClick={() => provider.mutate(oidc)}>
              Sign in with {new URL(oidc.issuer).host}
            </button>
          )}
          <form action={submit}>
            <label className="field">
              <span>Bearer token</span>
              <input name="token" type="password" autoComplete="off" required pattern="\s*[!-~]+\s*" />
            </label>
            <button type="submit" className={oidc ? undefined : "primary"}>
              Sign in
            </button>
          </form>
          <p className="muted">
            <code>kubectl create token NAME</code> prints a service account's token. To use your kubeconfig instead, run{" "}
            <code>reckon console</code>.
          </p>
        </>
      )}
    </main>
  );
}
