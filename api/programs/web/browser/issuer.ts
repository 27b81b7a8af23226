// An OpenID Connect provider that signs everyone in as carol, and checks PKCE. It has the habits of real ones: no CORS, as at Google;
// a scope that it lists and refuses, as in Keycloak; and a public client that must send its origin, as in Entra.

import { execFileSync } from "node:child_process";
import { createHash, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer, type Server } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";

const CLIENT = "console";
const SELF_SIGNED = `req -x509 -newkey rsa:2048 -nodes -keyout - -days 1 -subj /CN=issuer
  -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE`;

export class Issuer {
  private readonly keys = generateKeyPairSync("rsa", { modulusLength: 2048 });
  /** The key, and then the certificate. */
  private readonly pem = execFileSync("openssl", SELF_SIGNED.split(/\s+/), { encoding: "utf8", stdio: "pipe" });
  private readonly server: Server = createServer({ key: this.pem, cert: this.pem }, (request, response) =>
    this.serve(request, response),
  );
  /** The authorization requests, by their codes. */
  private readonly codes = new Map<string, URLSearchParams>();

  static async start(): Promise<Issuer> {
    const issuer = new Issuer();
    await once(issuer.server.listen(0, "127.0.0.1"), "listening");
    return issuer;
  }

  stop() {
    this.server.close().closeAllConnections();
  }

  get url() {
    return `https://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  /** The flags of `reckon up`, with the file that they name written into `folder`. */
  flags(folder: string): string[] {
    const certificateAuthority = this.pem.slice(this.pem.indexOf("-----BEGIN CERTIFICATE"));
    const issuer = { url: this.url, audiences: [CLIENT], certificateAuthority };
    const jwt = [{ issuer, claimMappings: { username: { claim: "sub", prefix: "id:" } } }];
    const file = join(folder, "authentication.json");
    writeFileSync(file, JSON.stringify({ apiVersion: "apiserver.config.k8s.io/v1", kind: "AuthenticationConfiguration", jwt }));
    return ["--authentication-config", file, "--console-oidc-issuer", this.url, "--console-oidc-client-id", CLIENT];
  }

  private async serve(request: IncomingMessage, response: ServerResponse) {
    const { pathname, searchParams } = new URL(request.url ?? "", this.url);
    const send = (code: number, body: unknown) =>
      response.writeHead(code, { "Content-Type": "application/json" }).end(JSON.stringify(body));
    if (pathname === "/.well-known/openid-configuration") {
      const { url } = this;
      send(200, {
        issuer: url,
        jwks_uri: `${url}/keys`,
        authorization_endpoint: `${url}/authorize`,
        token_endpoint: `${url}/token`,
        scopes_supported: ["openid", "email", "profile", "groups"],
      });
    } else if (pathname === "/keys") {
      send(200, { keys: [{ ...this.keys.publicKey.export({ format: "jwk" }), kid: "1", alg: "RS256", use: "sig" }] });
    } else if (pathname === "/authorize") {
      const code = randomUUID();
      this.codes.set(code, searchParams);
      const answer = searchParams.get("scope")?.includes("groups") ? "error=invalid_scope" : `code=${code}`;
      response
        .writeHead(302, { Location: `${searchParams.get("redirect_uri")}?${answer}&state=${searchParams.get("state")}` })
        .end();
    } else {
      const form = new URLSearchParams(await text(request));
      const asked = this.codes.get(form.get("code") ?? "");
      const challenge = createHash("sha256")
        .update(form.get("code_verifier") ?? "")
        .digest("base64url");
      if (asked?.get("code_challenge") !== challenge) send(400, { error: "invalid_grant" });
      else if (!request.headers.origin) send(400, { error: "invalid_request" });
      else send(200, { token_type: "Bearer", access_token: "unused", id_token: this.idToken(asked.get("nonce")) });
    }
  }

  private idToken(nonce: string | null): string {
    const now = Math.floor(Date.now() / 1000);
    const claims = { iss: this.url, aud: CLIENT, sub: "carol", nonce, iat: now, exp: now + 600 };
    const signed = [{ alg: "RS256", kid: "1" }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    return `${signed}.${sign("sha256", Buffer.from(signed), this.keys.privateKey).toString("base64url")}`;
  }
}
