// Undoing one change, and what the preview of an undo or a restore tells.

import { expect, type Page } from "@playwright/test";
import { as } from "./cluster";
import { confirm, test } from "./fixtures";
import { configMap, namespace } from "./objects";
import { prices, setPrices } from "./prices";

const choose = (page: Page, name: string) =>
  page.getByRole("complementary", { name: "Change" }).getByRole("link", { name }).click();

test("a team undoes one change, and a later one stays", async ({ page, cluster }) => {
  cluster.apply([namespace("cafe"), configMap("cafe", "prices", { tea: "3" })]);
  cluster.kubectl("-n cafe create rolebinding edit --clusterrole edit --user erin");
  cluster.kubectl("-n cafe create rolebinding restore --clusterrole reckon:restorer --user erin");
  const mistake = setPrices(cluster, "cafe", "alice", { tea: "300" });
  setPrices(cluster, "cafe", "bob", { cake: "5" });
  await page.goto((await cluster.console("erin")).url(`history?ns=cafe&change=${mistake}`));
  await choose(page, "Undo");
  await expect(page.getByRole("region", { name: "configmaps/prices" })).toContainText("300");
  expect(prices(cluster, "cafe").tea).toBe("300");
  await confirm(page, "Undo");
  await expect(page.getByText("Undone:", { exact: true })).toBeVisible();
  expect(prices(cluster, "cafe")).toEqual({ tea: "3", cake: "5" });
});

test("a conflict stops an undo until it is skipped, even if it is newer than the preview", async ({ page, cluster }) => {
  cluster.apply([namespace("bar"), configMap("bar", "prices", { tea: "3", cake: "5" })]);
  const mistake = setPrices(cluster, "bar", "alice", { tea: "300", cake: "500" });
  await page.goto((await cluster.console()).url(`history?change=${mistake}`));
  await choose(page, "Undo");
  await page.getByRole("button", { name: "Undo…" }).click();
  await expect(page.getByRole("dialog")).toBeVisible();
  setPrices(cluster, "bar", "bob", { cake: "6" });
  await page.getByRole("dialog").getByRole("button", { name: "Undo" }).click();
  await expect(page.getByRole("status").filter({ hasText: "Not undone:" })).toContainText("Nothing was written");
  await expect(page.getByRole("region", { name: "Conflicts" })).toContainText("cake");
  await expect(page.getByRole("button", { name: "Undo…" })).toBeDisabled();
  expect(prices(cluster, "bar")).toEqual({ tea: "300", cake: "6" });

  await page.getByLabel("Skip conflicts").check();
  await confirm(page, "Undo");
  await expect(page.getByText("Partly undone:")).toBeVisible();
  expect(prices(cluster, "bar")).toEqual({ tea: "3", cake: "6" });
});

test("a deleted namespace returns with its contents", async ({ page, cluster }) => {
  cluster.apply([namespace("kiosk"), configMap("kiosk", "prices", { tea: "3" })]);
  const { url } = await cluster.console();
  for (const way of ["Restore to before", "Undo", "by name"]) {
    const before = cluster.revision();
    const deletion = JSON.parse(cluster.kubectl("delete --raw /api/v1/namespaces/kiosk")).metadata.resourceVersion;
    await expect.poll(() => cluster.kubectl("get namespace kiosk --ignore-not-found")).toBe("");
    if (way === "by name") {
      await page.goto(url(`restore?resource=namespaces&name=kiosk&at=${before}`));
    } else {
      await page.goto(url(`history?change=${deletion}`));
      await choose(page, way);
    }
    await expect(page.getByRole("region", { name: "configmaps/prices" })).toContainText("created");
    await confirm(page, way === "Undo" ? "Undo" : "Restore");
    await expect(page.getByText(/^(Restored|Undone):$/)).toBeVisible();
    expect(prices(cluster, "kiosk")).toEqual({ tea: "3" });
  }
});

test("a restore's preview names live state, and whose changes it discards", async ({ page, cluster }) => {
  const hold = (leader: string) => {
    const now = new Date().toISOString();
    cluster.kubectl(`-n deli annotate --overwrite configmap/lock leader=${leader} ttl=30 acquireTime=${now} renewTime=${now}`);
  };
  cluster.apply([namespace("deli"), configMap("deli", "prices", { tea: "3" }), configMap("deli", "lock", {})]);
  hold("first");
  const change = setPrices(cluster, "deli", "bob", { tea: "4" });
  hold("second");
  await page.goto((await cluster.console()).url(`restore?ns=deli&before=${change}`));
  await expect(page.getByRole("region", { name: "Live state" })).toContainText("configmaps/deli/lock");
  await expect(page.getByRole("region", { name: "configmaps/prices" })).toContainText(/Discards later changes by .*bob/);
});

test("a restore asks before it reverts a program", async ({ page, cluster }) => {
  const program = "system:serviceaccount:diner:pricer";
  cluster.apply([namespace("diner"), configMap("diner", "prices", { tea: "2" }), configMap("diner", "lock", {})]);
  cluster.kubectl(`-n diner ${as(program)} annotate configmap lock leader=a ttl=30`);
  const at = setPrices(cluster, "diner", "alice", { tea: "3" });
  setPrices(cluster, "diner", program, { tea: "4" });
  await page.goto((await cluster.console()).url(`restore?ns=diner&at=${at}`));
  const question = page.getByRole("region", { name: "Question" });
  await expect(question).toContainText(`${program} changed data.tea`);
  await question.getByRole("button", { name: "Yes" }).click();
  await confirm(page, "Restore");
  await expect(page.getByText("Restored:", { exact: true })).toBeVisible();
  expect(prices(cluster, "diner")).toEqual({ tea: "3" });
});
