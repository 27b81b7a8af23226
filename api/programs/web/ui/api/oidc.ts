// Signs in with OpenID Connect's authorization code flow and PKCE. The ID token is then the API's bearer token.

import * as oauth from "oauth4webapi";

export interface Provider {
  issuer: string;
  clientId: string;
  scopes: string;
}

interface Attempt {
  verifier: string;
  state: string;
  nonce: string;
  returnTo: string;
}

const ATTEMPT = "reckon.signIn";
const redirectUri = () => `${location.origin}/console/callback`;

async function discover(provider: Provider) {
  const issuer = new URL(provider.issuer);
  return oauth.processDiscoveryResponse(issuer, await oauth.discoveryRequest(issuer));
}

/** Leaves for the provider's page. */
export async function beginSignIn(provider: Provider) {
  const server = await discover(provider);
  const url = new URL(server.authorization_endpoint ?? "");
  if (url.protocol !== "https:") throw new Error("the provider's authorization endpoint does not use https");
  const attempt: Attempt = {
    verifier: oauth.generateRandomCodeVerifier(),
    state: oauth.generateRandomState(),
    nonce: oauth.generateRandomNonce(),
    returnTo: location.pathname + location.search,
  };
  sessionStorage.setItem(ATTEMPT, JSON.stringify(attempt));
  const parameters = {
    client_id: provider.clientId,
    redirect_uri: redirectUri(),
    response_type: "code",
    scope: provider.scopes,
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: await oauth.calculatePKCECodeChallenge(attempt.verifier),
    code_challenge_method: "S256",
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  location.assign(url);
}

/** Returns the ID token, and goes back to the URL at which the sign-in began. */
export async function finishSignIn(provider: Provider): Promise<string> {
  const attempt: Attempt | null = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? "null");
  sessionStorage.removeItem(ATTEMPT);
  const answer = new URL(location.href);
  history.replaceState(null, "", attempt?.returnTo ?? "/console/");
  if (!attempt) throw new Error("this tab did not begin a sign-in");
  const refusal = answer.searchParams.get("error_description") ?? answer.searchParams.get("error");
  if (refusal) throw new Error(`the identity provider answered: ${refusal}`);
  const [server, client] = [await discover(provider), { client_id: provider.clientId }];
  const code = oauth.validateAuthResponse(server, client, answer, attempt.state);
  const response = await oauth.authorizationCodeGrantRequest(server, client, oauth.None(), code, redirectUri(), attempt.verifier);
  const tokens = await oauth.processAuthorizationCodeResponse(server, client, response, { expectedNonce: attempt.nonce });
  if (!tokens.id_token) throw new Error("the identity provider sent no ID token");
  return tokens.id_token;
}
