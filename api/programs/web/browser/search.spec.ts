// The search by name finds what exists and what was deleted, within the user's rights.

import { expect } from "@playwright/test";
import { test } from "./fixtures";
import { configMap, deployment, namespace } from "./objects";

test("a search finds existing and deleted objects of any kind", async ({ page, cluster }) => {
  cluster.apply([namespace("near"), namespace("far"), deployment("near", "ledger", 0)]);
  cluster.apply([configMap("near", "old-ledger", { tea: "3" }), configMap("far", "ledger-key", {})]);
  cluster.kubectl("-n near delete configmap old-ledger");
  cluster.kubectl("-n far delete configmap ledger-key");
  cluster.kubectl("-n near create rolebinding eve --clusterrole view --user eve");
  const search = async (url: string) => {
    await page.goto(url);
    await page.getByRole("searchbox").fill("Ledger");
    await page.getByRole("searchbox").press("Enter");
  };
  const table = page.getByRole("table", { name: "Objects" });

  await search((await cluster.console("eve")).url("overview?ns=near"));
  await expect(table.getByRole("row", { name: "old-ledger" })).toContainText("deleted");
  await expect(table).not.toContainText("ledger-key");

  await search((await cluster.console()).url("overview?span=60000"));
  await expect(table.getByRole("row", { name: "deployments/ledger" })).toContainText("exists");
  await expect(table.getByRole("row", { name: "ledger-key" })).toContainText("deleted");
  await table.getByRole("link", { name: "configmaps/old-ledger" }).click();
  await page.getByRole("navigation", { name: "Tabs" }).getByRole("link", { name: "YAML" }).click();
  await expect(page.getByRole("main")).toContainText('tea: "3"');
});
