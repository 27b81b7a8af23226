// Colleagues write, and answers get lost, while a user confirms an undo or a restore. Both ways of serving the console are tried.

import { expect, type Page, type Request, type Route } from "@playwright/test";
import { as, type Cluster } from "./cluster";
import { confirm, signIn, test } from "./fixtures";
import { configMap, deployment, namespace } from "./objects";
import { patch, prices, setPrices } from "./prices";

/** A namespace in which alice has raised the prices. Returns her revision. */
function mistakeIn(cluster: Cluster, ns: string): string {
  cluster.apply([namespace(ns), configMap(ns, "prices", { tea: "3", cake: "5" })]);
  cluster.kubectl(`-n ${ns} wait --for=create serviceaccount/default configmap/kube-root-ca.crt`);
  return setPrices(cluster, ns, "alice", { tea: "300", cake: "500" });
}

const isWrite = (request: Request) => request.url().includes("/v1/restore") && !request.postDataJSON().dryRun;

/** Lets `handle` deal with each request that is no dry run. */
async function onWrite(page: Page, handle: (route: Route) => Promise<void>) {
  await page.route("**/reckon/v1/restore?*", (route) => (isWrite(route.request()) ? handle(route) : route.fallback()));
}

const outcome = (page: Page, title: string) => page.getByRole("status").filter({ hasText: title });
const question = (page: Page) => page.getByRole("region", { name: "Question" });
const dialogButton = (page: Page, name: string) => page.getByRole("dialog").getByRole("button", { name });

const WAYS = {
  command: async (page: Page, cluster: Cluster, view: string) => {
    await page.goto((await cluster.console()).url(view));
  },
  server: async (page: Page, cluster: Cluster, view: string) => {
    const account = `operator-${cluster.revision()}`;
    cluster.kubectl(`create serviceaccount ${account}`);
    cluster.kubectl(`create clusterrolebinding ${account} --clusterrole cluster-admin --serviceaccount default:${account}`);
    await signIn(page, `${cluster.server}/console/${view}`, cluster.kubectl(`create token ${account}`));
  },
};

for (const [way, open] of Object.entries(WAYS)) {
  test(`${way}: a yes does not cover a later edit`, async ({ page, cluster }) => {
    const ns = `answer-${way}`;
    const mistake = mistakeIn(cluster, ns);
    setPrices(cluster, ns, "bob", { cake: "6" });
    await open(page, cluster, `undo?revision=${mistake}`);
    await expect(page.getByText(`Revision ${mistake} was written by`)).toContainText(/alice at \d{4}-\d\d-\d\d \d\d:/);

    await expect(question(page)).toContainText("bob");
    setPrices(cluster, ns, "carol", { tea: "4" });
    await question(page).getByRole("button", { name: "Yes" }).click();
    await expect(question(page)).toContainText("carol");
    await question(page).getByRole("button", { name: "Yes" }).click();
    await page.getByRole("button", { name: "Undo…" }).click();
    setPrices(cluster, ns, "dave", { tea: "7" });
    await dialogButton(page, "Undo").click();

    await expect(outcome(page, "Not undone:")).toContainText(/Nothing was written.*dave changed it after the dry run/);
    await expect(question(page)).toContainText("dave");
    expect(prices(cluster, ns)).toEqual({ tea: "7", cake: "6" });

    await question(page).getByRole("button", { name: "Yes" }).click();
    await confirm(page, "Undo");
    await expect(page.getByText("Undone:", { exact: true })).toBeVisible();
    expect(prices(cluster, ns)).toEqual({ tea: "3", cake: "5" });
  });

  test(`${way}: a restore stops at an edit and at new objects, and shows no Secret's value`, async ({ page, cluster }) => {
    const ns = `race-${way}`;
    const bodies: Promise<string>[] = [];
    page.on("response", (response) => response.url().includes("/v1/restore") && bodies.push(response.text()));
    await open(page, cluster, `restore?ns=${ns}&before=${mistakeIn(cluster, ns)}`);
    await page.getByRole("button", { name: "Restore…" }).click();
    await expect(page.getByRole("dialog")).toContainText("revert 1 object in");

    setPrices(cluster, ns, "bob", { tea: "4" });
    cluster.apply([deployment(ns, "web", 0)], "bob");
    cluster.kubectl(`-n ${ns} ${as("bob")} create secret generic login --from-literal=password=swordfish`);
    await dialogButton(page, "Restore").click();

    const stop = outcome(page, "Not restored:");
    for (const text of ["prices: bob changed it", "web: bob created it", "login: bob created it"])
      await expect(stop).toContainText(text);
    await expect(page.getByText("would revert 1 object and delete 2 objects")).toBeVisible();
    await expect(page.getByRole("region", { name: "secrets/login" })).toContainText(/kindSecret.*"password": "\*\*\*"/s);
    expect((await Promise.all(bodies)).join()).not.toContain(btoa("swordfish"));
    expect(prices(cluster, ns).tea).toBe("4");
    cluster.kubectl(`-n ${ns} get deployment/web secret/login`);
  });

  test(`${way}: a restore of several events reports what it wrote before it stopped`, async ({ page, cluster }) => {
    const ns = `events-${way}`;
    mistakeIn(cluster, ns);
    cluster.apply([configMap(ns, "frozen", { k: "old" })]);
    // No controller removes this finalizer from a ConfigMap, so the restore waits between the deletion and the creation.
    const frozen = { immutable: true, data: { k: "new" }, metadata: { finalizers: ["kubernetes.io/pvc-protection"] } };
    await open(page, cluster, `restore?ns=${ns}&before=${patch(cluster, ns, "alice", "cm/frozen", frozen)}`);
    await confirm(page, "Restore");
    const read = (path: string) => cluster.kubectl(`-n ${ns} get cm/frozen -o jsonpath={${path}}`);
    await expect.poll(() => read(".metadata.deletionTimestamp")).not.toBe("");

    setPrices(cluster, ns, "bob", { tea: "4" });
    patch(cluster, ns, "operator", "cm/frozen", { metadata: { finalizers: null } });

    await expect(outcome(page, "Partly restored:")).toContainText(/It wrote revision \d+, \d+\..*prices: bob changed it/);
    await expect(page.getByText("would revert 1 object.")).toBeVisible();
    expect([read(".data.k"), prices(cluster, ns).tea]).toEqual(["old", "4"]);
  });

  test(`${way}: a lost answer is unknown, and then the truth`, async ({ page, cluster }) => {
    const ns = `lost-${way}`;
    await open(page, cluster, `undo?revision=${mistakeIn(cluster, ns)}`);
    let writes = 0;
    await onWrite(page, async (route) => {
      writes++;
      await route.fetch();
      cluster.signal("server-1", "SIGKILL");
      await route.abort("connectionreset");
    });

    await confirm(page, "Undo");
    await expect(outcome(page, "The outcome of the undo is unknown")).toBeVisible();
    await expect(page.getByText("Dry run:")).toBeHidden();
    await expect(outcome(page, "Undone:")).toContainText(/It wrote revision \d+/, { timeout: 60_000 });
    expect([writes, prices(cluster, ns)]).toEqual([1, { tea: "3", cake: "5" }]);
  });
}

test("a request without a record stays unknown until its timeout has passed", async ({ page, cluster }) => {
  await page.clock.install();
  await WAYS.command(page, cluster, `undo?revision=${mistakeIn(cluster, "never")}`);
  await onWrite(page, (route) => route.abort("connectionreset"));
  await confirm(page, "Undo");

  const lookup = () =>
    page.waitForResponse((response) => response.url().includes("/v1/history?id=") && response.status() === 404);
  await lookup();
  await page.clock.fastForward(45_000);
  await lookup();
  await lookup();
  await expect(outcome(page, "is unknown")).toBeVisible();

  await page.clock.fastForward(15_000);
  await expect(outcome(page, "Not undone:")).toContainText("Nothing was written");
  await expect(page.getByText("would revert 1 object")).toBeVisible();
});

test("a double click sends one request", async ({ page, cluster }) => {
  const writes: Request[] = [];
  page.on("request", (request) => isWrite(request) && writes.push(request));
  await WAYS.command(page, cluster, `undo?revision=${mistakeIn(cluster, "twice")}`);
  await page.getByRole("button", { name: "Undo…" }).click();
  await dialogButton(page, "Undo").evaluate((button: HTMLElement) => [button.click(), button.click()]);

  await expect(outcome(page, "Undone:").getByRole("link", { name: "Undo…" })).toBeVisible();
  await expect(page.getByRole("region", { name: "configmaps/prices" })).toContainText("300");
  expect(writes).toHaveLength(1);
});

test("an undo that writes nothing is not called partly undone", async ({ page, cluster }) => {
  const mistake = mistakeIn(cluster, "skipped");
  setPrices(cluster, "skipped", "bob", { cake: "6" });
  await WAYS.command(page, cluster, `undo?revision=${mistake}`);
  await page.getByLabel("Skip conflicts").check();
  await page.getByRole("button", { name: "Undo…" }).click();
  setPrices(cluster, "skipped", "carol", { tea: "4" });
  await dialogButton(page, "Undo").click();

  await expect(outcome(page, "Not undone:")).toContainText("Nothing was written");
});

test("a user who loses a right is told that nothing was written, and what is missing", async ({ page, cluster }) => {
  const mistake = mistakeIn(cluster, "rights");
  for (const role of ["view", "edit", "reckon:restorer"])
    cluster.kubectl(`-n rights create rolebinding ${role} --clusterrole ${role} --user erin`);
  const { url } = await cluster.console("erin");
  await page.goto(url(`undo?ns=rights&revision=${mistake}`));
  await page.getByRole("button", { name: "Undo…" }).click();
  cluster.kubectl("-n rights delete rolebinding edit");
  await dialogButton(page, "Undo").click();
  await expect(outcome(page, "Not undone:")).toContainText("Nothing was written");
  await expect(page.getByRole("region", { name: "Not restored" })).toContainText("cannot update");

  cluster.kubectl("-n rights delete rolebinding reckon:restorer");
  await page.reload();
  await expect(page.getByText("You may not undo this")).toBeVisible();
});

test("the confirmation names accepted harm, and a no says why nothing is left", async ({ page, cluster }) => {
  cluster.apply([namespace("harm"), deployment("harm", "web", 1)]);
  const creation = cluster.kubectl(
    `-n harm ${as("alice")} create cm mode --from-literal=A=b -o jsonpath={.metadata.resourceVersion}`,
  );
  cluster.kubectl(`-n harm ${as("bob")} set env deployment/web --from=cm/mode`);
  cluster.kubectl("-n harm rollout status deployment/web --timeout=60s");
  await WAYS.command(page, cluster, `undo?revision=${creation}`);

  await question(page).getByRole("button", { name: "No" }).click();
  await expect(page.getByRole("region", { name: "Nothing to write" })).toContainText(/stay as they are:.*configmaps\/harm\/mode/);
  await expect(page.getByRole("button", { name: "Undo…" })).toBeDisabled();

  await page.getByRole("button", { name: "Clear answers" }).click();
  await question(page).getByRole("button", { name: "Yes" }).click();
  await page.getByRole("button", { name: "Undo…" }).click();
  await expect(page.getByRole("dialog")).toContainText(/harm that you accepted:.*deployments\/harm\/web/);
});
