// Inputs take what kubectl takes and what the console prints, and say what is wrong with the rest.

import { expect } from "@playwright/test";
import { enter, field, openView, parameter, search, signIn, test } from "./fixtures";
import { configMap, deployment, namespace } from "./objects";

test("a restore takes every spelling of a kind", async ({ page, cluster }) => {
  cluster.apply([namespace("spell"), deployment("spell", "web", 0)]);
  const at = cluster.revision();
  cluster.kubectl("-n spell set image deployment/web web=example.com/web:2");
  await page.goto((await cluster.console()).url(`restore?ns=spell&at=${at}&name=web`));
  const main = page.getByRole("main");

  for (const kind of ["deployments", "deployment", "Deployment", "deploy", "deployments.apps", "apps/deployments"]) {
    await enter(page, "Kind", "deploys");
    await expect(main).toContainText('no resource is or was called "deploys"');
    await enter(page, "Kind", kind);
    await expect(main, kind).toContainText(/deployments\/web in spell .* would revert 1 object/);
  }
});

test("the search and History take names as they are printed", async ({ page, cluster }) => {
  const tariffs = (text: string) => configMap("print", "tariffs", { "app.properties": text });
  cluster.apply([namespace("print"), tariffs("a=1"), deployment("print", "tariffs", 0)]);
  cluster.apply([tariffs("a=2")], "bob");
  await page.goto((await cluster.console()).url());
  const objects = page.getByRole("table").getByRole("link");

  await search(page, "configmaps/tariffs");
  await expect(page.getByRole("table", { name: "Objects" }).getByRole("link")).toHaveText(["configmaps/tariffs"]);

  await openView(page, "History");
  await enter(page, "Name", "tariffs");
  await expect(objects).toHaveText(["configmaps/tariffs", "deployments/tariffs", "configmaps/tariffs"]);
  await enter(page, "Kind", "deploy");
  await expect(objects.filter({ hasNotText: "deployments/tariffs" })).toHaveCount(0);
  await expect(objects.first()).toBeVisible();
  await expect(field(page, "Name")).toHaveValue("tariffs");

  await enter(page, "Name", "configmaps/tariffs");
  await expect(field(page, "Kind")).toHaveValue("configmaps");
  await enter(page, "User", "admin as bob");
  await expect(objects).toHaveText(["configmaps/tariffs"]);
  await enter(page, "Field", "data.app.properties");
  await expect(page.getByRole("cell", { name: "a=1" })).toHaveText('data["app.properties"]: a=1 → a=2');
});

test("a moment in the future is refused", async ({ page, cluster }) => {
  const { url } = await cluster.console();
  await page.goto(url("nodes"));
  const problem = () => field(page, "Go to").evaluate((input: HTMLInputElement) => input.validationMessage);
  for (const moment of ["2999-01-01", String(cluster.revision() + 5000)]) {
    await enter(page, "Go to", moment);
    await expect.poll(problem).toContain("is in the future");
    expect(parameter(page, "at")).toBeNull();
  }

  await page.goto(url("nodes?at=2999-01-01T00:00:00Z"));
  await expect(page.getByRole("region", { name: "Time" })).toContainText("The future");
  await expect(page.getByRole("main")).toContainText("is in the future");
});

test("a diff says how many objects differ", async ({ page, cluster }) => {
  const maps = (value: string) => Array.from({ length: 25 }, (_, n) => configMap("count", `map-${n}`, { value }));
  cluster.apply([namespace("count"), ...maps("1")]);
  const from = cluster.revision();
  cluster.apply(maps("2"));
  await page.goto((await cluster.console()).url(`diff?ns=count&resource=cm&from=${from}`));

  await expect(page.getByRole("status")).toContainText("in count: 25 objects. The first 20 are shown.");
  await page.getByRole("button", { name: "Show more" }).click();
  await expect(page.getByRole("link", { name: "configmaps/map-" })).toHaveCount(25);
});

test("signing out also signs out a duplicated tab", async ({ page, cluster }) => {
  cluster.kubectl("create serviceaccount twin");
  const token = cluster.kubectl("create token twin");
  await signIn(page, `${cluster.server}/console/`, token);
  const signOut = page.getByRole("button", { name: "Sign out" });
  await expect(signOut).toBeVisible();

  // As a duplicated tab does, a window that the page opens gets a copy of its session storage.
  const opened = page.waitForEvent("popup");
  await page.evaluate(() => void window.open(location.href));
  const twin = await opened;
  await expect(twin.getByRole("button", { name: "Sign out" })).toBeVisible();

  await signOut.click();
  await expect(twin.getByLabel("Bearer token")).toBeVisible();
  await enter(page, "Bearer token", token);
  await expect(signOut).toBeVisible();
  await twin.reload();
  await expect(twin.getByLabel("Bearer token")).toBeVisible();
});
