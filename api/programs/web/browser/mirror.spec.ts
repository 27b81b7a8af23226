// A team signs in to a mirror that runs with the chart's flags and files, at a real OpenID Connect provider.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { expect, type Locator } from "@playwright/test";
import Provider from "oidc-provider";
import { parseAllDocuments } from "yaml";
import { enter, openView, test } from "./fixtures";
import { deployment, namespace } from "./objects";

const [MIRROR, ISSUER] = ["https://localhost:6490", "https://localhost:6491"];
const SECRET = "a~b:c+d";
const SELF_SIGNED = `req -x509 -newkey rsa:2048 -nodes -keyout tls/tls.key -out tls/tls.crt -days 1 -subj /CN=our-own
  -addext subjectAltName=DNS:localhost -addext basicConstraints=critical,CA:FALSE`;

async function startProvider(key: string, cert: string) {
  const provider = new Provider(ISSUER, {
    clients: [{ client_id: "console", client_secret: SECRET, redirect_uris: [`${MIRROR}/console/callback`] }],
    // As in Dex, only the scope `groups` gives that claim.
    claims: { email: ["email", "email_verified"], profile: ["name"], groups: ["groups"] },
    conformIdTokenClaims: false,
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@example.test`, email_verified: true, groups: ["team"] }),
    }),
  });
  // Its sign-in page would load a font from another site.
  provider.use(async (context, next) => {
    await next();
    if (typeof context.body === "string") context.body = context.body.replace(/@import url\(.*?\);/g, "");
  });
  const server = createServer({ key, cert }, provider.callback());
  await once(server.listen(6491, "127.0.0.1"), "listening");
  return server;
}

/** Returns the flags of the chart's container, with its mounts below `folder`. */
function renderChart(folder: string, certificateAuthority: string): string[] {
  const values = {
    image: "none",
    tlsSecret: "own",
    ingress: { host: "localhost" },
    oidc: { issuer: ISSUER, clientId: "console", existingSecret: "own-client", certificateAuthority },
  };
  const rendered = execFileSync("helm", ["template", "mirror", "../../../packaging/chart", "-f", "-"], {
    input: JSON.stringify(values),
    encoding: "utf8",
  });
  const { ConfigMap, Ingress, StatefulSet } = Object.fromEntries(
    parseAllDocuments(rendered).map((it) => [it.get("kind"), it.toJS()]),
  );
  expect(Ingress.spec).toMatchObject({
    tls: [{ secretName: "own" }],
    rules: [{ host: "localhost", http: { paths: [{ backend: { service: { name: "mirror" } } }] } }],
  });
  writeFileSync(join(folder, "oidc/authentication.json"), ConfigMap.data["authentication.json"]);
  return StatefulSet.spec.template.spec.containers[0].args.map((flag: string) => flag.replace(/(?<=[=,])\//g, `${folder}/`));
}

/** Marks that are close in time share one button, which names only one of them. A click lists them all. */
async function expectMark(main: Locator, text: string) {
  const named = main.getByRole("button", { name: text });
  await expect(async () => {
    for (const group of await main.getByRole("button", { name: /, and \d+ more$/ }).all()) {
      if ((await named.count()) === 0) await group.click();
    }
    expect(await named.count()).toBeGreaterThan(0);
  }).toPass({ timeout: 20_000 });
}

test("a team signs in to a mirror, and sees its gaps", async ({ page, cluster }) => {
  const { folder } = cluster;
  for (const name of ["tls", "oidc", "oidc-client"]) mkdirSync(join(folder, name));
  writeFileSync(join(folder, "oidc-client/client-secret"), `${SECRET}\n`);
  execFileSync("openssl", SELF_SIGNED.split(/\s+/), { cwd: folder, stdio: "pipe" });
  const [key = "", cert = ""] = ["key", "crt"].map((it) => readFileSync(join(folder, `tls/tls.${it}`), "utf8"));
  const provider = await startProvider(key, cert);
  cluster.apply([namespace("team"), deployment("team", "shown", 1)]);
  cluster.kubectl("-n team create rolebinding team --clusterrole view --group oidc:team");
  const flags = ["--delegate-auth", ...renderChart(folder, cert)];
  await (await cluster.mirror(flags)).stop();
  // Without a position it lists again. Whether it has saved one yet depends on the machine's speed.
  rmSync(join(folder, "mirror/mirror-position.json"), { force: true });
  cluster.kubectl("-n team set image deployment/shown *=a\u202eb");
  const mirror = await cluster.mirror(flags);

  const response = await page.goto(`${MIRROR}/console/timeline?ns=team`);
  expect((await response?.securityDetails())?.subjectName).toBe("our-own");
  await page.getByRole("button", { name: "Sign in with localhost" }).click();
  await page.locator("[name=login]").fill("ann");
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
  await expect(page.getByTitle("Signed in as ann@example.test")).toBeVisible();
  const main = page.getByRole("main");
  for (const view of ["Timeline", "History", "Workloads"]) {
    await openView(page, view);
    await expect(main).toContainText("shown");
    if (view === "Timeline") {
      await expect(main.getByRole("img", { name: /Not recorded from/ }).last()).toBeVisible();
      await expect(main.getByRole("button", { name: /Found in the source/ })).toHaveCount(0);
      await expect(main.getByRole("listitem", { name: /^RoleBinding/ })).toHaveCount(0);
      await expectMark(main, "Found after a gap");
    }
    expect(await main.innerHTML()).not.toContain("\u202e");
  }
  await expect(main).toContainText("a\\u202eb");
  await enter(page, "Namespace", "default");
  await expect(main).toContainText("You may not see this");
  await mirror.stop();
  provider.close().closeAllConnections();
});
