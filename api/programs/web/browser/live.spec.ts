// In the present, every view is current, and no filter applies that the page does not show.

import { expect } from "@playwright/test";
import { as, type Cluster } from "./cluster";
import { enter, field, openTab, openView, parameter, search, test } from "./fixtures";
import { badRollout, configMap, deployment, namespace } from "./objects";

function start(cluster: Cluster, ...namespaces: string[]) {
  cluster.apply(namespaces.flatMap((ns) => [namespace(ns), deployment(ns, "web", 2, "1.4", "10m")]));
  for (const ns of namespaces) cluster.kubectl(`-n ${ns} rollout status deployment/web`);
}

function breakRollout(cluster: Cluster, ns: string, user: string) {
  cluster.kubectl(`-n ${ns} ${as(user)} patch deployment web -p ${badRollout("web")}`);
  cluster.kubectl(`-n ${ns} wait deployment/web --for jsonpath={.status.unavailableReplicas}`);
}

test("Why follows the present", async ({ page, cluster }) => {
  start(cluster, "mend");
  await page.goto((await cluster.console()).url("object?resource=apps/deployments&namespace=mend&name=web&tab=why"));
  const diagnosis = page.getByRole("region", { name: "Diagnosis" });
  await expect(diagnosis).toContainText("No symptom");
  breakRollout(cluster, "mend", "carol");
  await expect(diagnosis).toContainText("Insufficient cpu");

  await openTab(page, "Events");
  cluster.kubectl("-n mend rollout undo deployment/web");
  cluster.kubectl("-n mend rollout status deployment/web");
  await openTab(page, "Why");
  // The earlier answer is not shown even while the new one loads.
  expect(await diagnosis.textContent()).toContain("No symptom");
});

test("the same search is asked again", async ({ page, cluster }) => {
  cluster.apply([configMap("default", "fleeting", {})]);
  await page.goto((await cluster.console()).url());
  await search(page, "fleeting");
  const row = page.getByRole("row", { name: "configmaps/fleeting" });
  await expect(row).toContainText("exists");

  cluster.kubectl("delete configmap fleeting");
  await search(page, "fleeting");
  // It is sooner than the view would refresh by itself.
  await expect(row).toContainText("deleted", { timeout: 4000 });
});

test("an object's namespace is shown in a diff, and goes with its name", async ({ page, cluster }) => {
  const maps = (tea: string) => ["east", "west"].map((ns) => configMap(ns, "menu", { tea }));
  cluster.apply([namespace("east"), namespace("west"), ...maps("3")]);
  const at = cluster.revision();
  cluster.apply(maps("4"));
  await page.goto((await cluster.console()).url(`object?resource=configmaps&namespace=east&name=menu&at=${at}`));
  const menus = page.getByRole("link", { name: "configmaps/menu" });

  await page.getByRole("link", { name: "Compare with now" }).click();
  await expect(field(page, "In namespace")).toHaveValue("east");
  await expect(menus).toHaveCount(1);
  await enter(page, "Name", "");
  await expect(menus).toHaveCount(2);
  await expect(field(page, "In namespace")).toBeHidden();
  await enter(page, "Name", "menu");
  await expect(page.getByRole("status")).toContainText(": 2 objects.");
});

test("faults of namesakes name their namespaces, and their Undo leaves no filter", async ({ page, cluster }) => {
  start(cluster, "north", "south");
  breakRollout(cluster, "north", "nora");
  breakRollout(cluster, "south", "sven");
  cluster.kubectl(`-n north ${as("ida")} set image deployment/web web=example.com/web:1.6`);
  const { url } = await cluster.console();
  await page.goto(url("overview"));
  const fault = (ns: string) => page.getByRole("article").filter({ has: page.getByRole("heading", { name: `web ${ns}` }) });

  await expect(fault("north").getByRole("region", { name: /Cause|Suspect/ })).toContainText("nora");
  await expect(fault("north").getByRole("row", { name: /ida/ })).toContainText("web:1.5 → example.com/web:1.6");
  expect(cluster.reckon("why", "deployment/web", "-n", "north")).toMatch(/ida.*web:1\.6/s);
  await expect(fault("north").getByRole("row", { name: /sven/ }).filter({ hasNotText: "web in south" })).toHaveCount(0);
  await expect(
    fault("south")
      .getByRole("row", { name: /nora|ida/ })
      .filter({ hasNotText: "web in north" }),
  ).toHaveCount(0);

  await fault("south").getByRole("link", { name: /^Undo/ }).click();
  await expect(page.getByText("would revert 1 object")).toBeVisible();
  await openView(page, "Overview");
  await expect(fault("north")).toBeVisible();
  expect(parameter(page, "ns")).toBeNull();

  await enter(page, "Namespace", "kube-public");
  await expect(page.getByRole("region", { name: "What is wrong now" })).toContainText(/No symptom.*namespace kube-public/);

  // A healthy namesake lists the others' changes.
  start(cluster, "middle");
  await page.goto(url("object?resource=apps/deployments&namespace=middle&name=web&tab=why"));
  await expect(page.getByRole("region", { name: "Elsewhere in the cluster" })).toContainText(/web in north.*web in south/);
  cluster.kubectl("delete namespace north south middle --wait=false");
});
