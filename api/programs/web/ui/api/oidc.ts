// Signs in with OpenID Connect's authorization code flow and PKCE. The server redeems the code, and the ID token is then the API's bearer token.

import * as oauth from "oauth4webapi";

export interface Provider {
  issuer: string;
  clientId: string;
  /** Null unless the server was given some. */
  scopes: string | null;
}

interface Attempt {
  verifier: string;
  state: string;
  nonce: string;
  returnTo: string;
  /** The scope `groups` was asked for only because the provider offers it. */
  triesGroups: boolean;
}

const ATTEMPT = "reckon.signIn";
const DEFAULT_SCOPES = "openid email profile";
const redirectUri = () => `${location.origin}/console/callback`;

async function askServer<T>(body?: unknown): Promise<T> {
  const post = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  const response = await fetch("/console/sign-in.json", body ? post : {});
  const answer = await response.json().catch(() => ({}));
  if (!response.ok) throw new Error(answer.message ?? `the server answered ${response.status}`);
  return answer;
}

/** Leaves for the provider's page. */
export async function beginSignIn(provider: Provider) {
  const server = await askServer<oauth.AuthorizationServer>();
  const url = new URL(server.authorization_endpoint ?? "");
  if (url.protocol !== "https:") throw new Error("the provider's authorization endpoint does not use https");
  const attempt: Attempt = {
    verifier: oauth.generateRandomCodeVerifier(),
    state: oauth.generateRandomState(),
    nonce: oauth.generateRandomNonce(),
    returnTo: location.pathname + location.search,
    // Dex sends groups only for this scope, and Google refuses it.
    triesGroups: !provider.scopes && !!server.scopes_supported?.includes("groups"),
  };
  sessionStorage.setItem(ATTEMPT, JSON.stringify(attempt));
  const parameters = {
    client_id: provider.clientId,
    redirect_uri: redirectUri(),
    response_type: "code",
    scope: provider.scopes ?? (attempt.triesGroups ? `${DEFAULT_SCOPES} groups` : DEFAULT_SCOPES),
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: await oauth.calculatePKCECodeChallenge(attempt.verifier),
    code_challenge_method: "S256",
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  location.assign(url);
}

/** Returns the ID token, and goes back to the URL at which the sign-in began. Null if the sign-in has begun again. */
export async function finishSignIn(provider: Provider): Promise<string | null> {
  const attempt: Attempt | null = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? "null");
  sessionStorage.removeItem(ATTEMPT);
  const answer = new URL(location.href);
  history.replaceState(null, "", attempt?.returnTo ?? "/console/");
  if (!attempt) throw new Error("this tab did not begin a sign-in");
  // Keycloak offers every scope of its realm, also one that this client may not ask for.
  if (attempt.triesGroups && answer.searchParams.get("error") === "invalid_scope") {
    await beginSignIn({ ...provider, scopes: DEFAULT_SCOPES });
    return null;
  }
  const refusal = answer.searchParams.get("error_description") ?? answer.searchParams.get("error");
  if (refusal) throw new Error(`the identity provider answered: ${refusal}`);
  const server = await askServer<oauth.AuthorizationServer>();
  const code = oauth.validateAuthResponse(server, { client_id: provider.clientId }, answer, attempt.state).get("code");
  const grant = { code, verifier: attempt.verifier, nonce: attempt.nonce, redirectUri: redirectUri() };
  return (await askServer<{ idToken: string }>(grant)).idToken;
}
