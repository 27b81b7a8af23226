// Who gets in, what they see, and what other sites can do.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect } from "@playwright/test";
import { enter, openView, signIn, test } from "./fixtures";
import { configMap, deployment, namespace } from "./objects";

test("a user of one namespace sees only that namespace", async ({ page, cluster }) => {
  cluster.apply([namespace("ours"), namespace("theirs"), deployment("ours", "mine", 1), deployment("theirs", "hidden", 1)]);
  cluster.kubectl("-n ours create rolebinding ann --clusterrole view --user ann");
  const main = page.getByRole("main");
  await page.goto((await cluster.console("ann")).url());
  await expect(page.getByTitle("Signed in as ann")).toBeVisible();
  for (const name of ["Servers", "Nodes", "Workloads"]) {
    await expect(main.getByRole("region", { name })).toContainText("You may not see this");
  }
  await expect(main).toContainText("If your rights are in one namespace");

  await openView(page, "Timeline");
  await expect(main.getByRole("listitem", { name: "Deployment mine" })).toBeVisible();
  await expect(main).not.toContainText(/hidden|theirs/);
  await openView(page, "History");
  await expect(main).toContainText("deployments/mine");
  await expect(main).not.toContainText(/hidden|theirs/);

  await openView(page, "Workloads");
  await enter(page, "Namespace", "theirs");
  await expect(main).toContainText(/cannot list resource "deployments".* "theirs"/);
  await enter(page, "Namespace", "ours");
  await expect(main.getByRole("row", { name: "mine" })).toContainText("1/1 ready");
  await openView(page, "Resources");
  await page.getByLabel("Kind").selectOption("secrets");
  await expect(main).toContainText("You may not see this");
  await page.getByLabel("Kind").selectOption("services");
  await expect(main).toContainText("No services match in ours");
  await openView(page, "Restore");
  await enter(page, "Go to", String(cluster.revision()));
  await expect(main).toContainText('cannot create resource "restores"');
});

test("a viewer sees the past with removed values masked", async ({ page, cluster }) => {
  cluster.apply([namespace("cleaned"), configMap("cleaned", "app", { password: "hunter2" }), deployment("cleaned", "web", 1)]);
  cluster.kubectl("-n cleaned set env deployment/web PASSWORD=hunter2");
  cluster.kubectl("-n cleaned create rolebinding vera --clusterrole view --user vera");
  const before = cluster.revision();
  cluster.kubectl("-n cleaned delete configmap/app deployment/web");
  const main = page.getByRole("main");
  const { url } = await cluster.console("vera");

  await page.goto(url(`object?resource=configmaps&namespace=cleaned&name=app&tab=yaml&ns=cleaned&at=${before}`));
  await expect(main).toContainText("***");
  await expect(main).not.toContainText("hunter2");
  await openView(page, "Workloads");
  await expect(main.getByRole("row", { name: "web" })).toBeVisible();
});

test("a server's console takes a token, and sets no cookie", async ({ page, cluster }) => {
  cluster.apply([namespace("robots"), deployment("robots", "arm", 1)]);
  cluster.kubectl("-n robots create serviceaccount viewer");
  cluster.kubectl("-n robots create rolebinding viewer --clusterrole view --serviceaccount robots:viewer");
  await signIn(page, `${cluster.server}/console`, "wrong");
  await expect(page.getByRole("alert")).toContainText("the token is not valid");
  await enter(page, "Bearer token", cluster.kubectl("-n robots create token viewer"));
  await expect(page.getByRole("region", { name: "Workloads" })).toContainText("1 of 1 healthy");
  expect(await page.context().cookies()).toEqual([]);
  await page.getByRole("button", { name: "Sign out" }).click();
  await expect(page.getByLabel("Bearer token")).toBeVisible();
  const policy = (await page.reload())?.headers()["content-security-policy"];
  expect(policy).toMatch(/^default-src 'none'; script-src 'self'; /);
  await expect(page.getByLabel("Bearer token")).toBeVisible();
});

test("OIDC signs in, and returns to the link", async ({ page, cluster }) => {
  cluster.kubectl("create clusterrolebinding carol --clusterrole view --user id:carol");
  const link = `${cluster.server}/console/resources?resource=namespaces`;
  await page.goto(link);
  await page.getByRole("button", { name: "Sign in with 127.0.0.1" }).click();
  await expect(page.getByTitle("Signed in as id:carol")).toBeVisible();
  await expect(page.getByRole("link", { name: "kube-system" })).toBeVisible();
  expect(page.url()).toBe(link);

  const callback = `${cluster.server}/console/callback`;
  for (const [redirectUri, nonce, message] of [
    [callback, "n", /refused the code: it answered 400 with invalid_grant$/],
    [link, "n", /the path \/console\/callback/],
    [callback, "", /nonce must not be empty/],
  ] as const) {
    const data = { code: "made-up", verifier: "v", nonce, redirectUri };
    const refused = await page.request.post(`${cluster.server}/console/sign-in.json`, { data });
    expect([refused.status(), (await refused.json()).message]).toEqual([400, expect.stringMatching(message)]);
  }
});

test("another site cannot use 'reckon console'", async ({ page, cluster, request }) => {
  const before = String(cluster.revision());
  cluster.apply([configMap("default", "kept", {})]);
  const { origin, url } = await cluster.console();
  await page.goto(`${origin}/console/`);
  await expect(page.getByText("Open the link that reckon console printed")).toBeVisible();
  await page.goto(url("nodes"));
  await expect(page.getByTitle("Signed in as admin")).toBeVisible();

  const site = createServer((_, response) => response.end("another site"));
  await once(site.listen(0, "127.0.0.1"), "listening");
  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}`);
  site.close().closeAllConnections();
  const [restore, body] = [`${origin}/reckon/v1/restore`, JSON.stringify({ at: before, namespace: "default" })];
  const answered = page.waitForResponse(restore);
  // A form shows its response, which a blocked `fetch` would not.
  await page.evaluate(
    ([action = "", value = ""]) => {
      const form = Object.assign(document.createElement("form"), { action, method: "post", enctype: "text/plain" });
      form.append(Object.assign(document.createElement("input"), { name: value }));
      document.body.appendChild(form).submit();
    },
    [restore, body],
  );
  expect((await answered).status()).toBe(403);
  expect(cluster.kubectl("get configmap kept -o name")).toBe("configmap/kept");

  const key = { Authorization: `Bearer ${url().split("#key=")[1]}` };
  const code = async (headers: Record<string, string>) => (await request.get(`${origin}/api/v1/nodes`, { headers })).status();
  expect([await code(key), await code({}), await code({ ...key, Host: "rebound.example" })]).toEqual([200, 401, 403]);
});

test("the page says when it is disconnected, and recovers", async ({ page, cluster }) => {
  await page.goto((await cluster.console()).url("nodes"));
  await expect(page.getByRole("link", { name: "simulated-1" })).toBeVisible();
  await page.context().setOffline(true);
  await expect(page.getByRole("alert")).toContainText("Disconnected");
  await expect(page.getByRole("link", { name: "simulated-1" })).toBeVisible();
  await openView(page, "Resources");
  await expect(page.getByRole("main")).toContainText("Disconnected");
  await page.context().setOffline(false);
  await expect(page.getByRole("alert")).toBeHidden();
  await expect(page.getByRole("main")).not.toContainText("Disconnected");
  await enter(page, "Go to", "2001-01-01");
  await expect(page.getByRole("main")).toContainText("History does not reach back this far");
});
