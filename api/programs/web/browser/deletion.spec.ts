// A deletion is one row, which leads to its author, its last state and its undo.

import { expect } from "@playwright/test";
import { as } from "./cluster";
import { confirm, openTab, openView, parameter, test } from "./fixtures";
import { configMap, namespace } from "./objects";

test("a namespace's deletion is one row, and each of its objects leads to it", async ({ page, cluster }) => {
  const maps = Array.from({ length: 12 }, (_, n) => configMap("bakery", `recipe-${n}`, { flour: `${n} kg` }));
  cluster.apply([namespace("bakery"), ...maps], "alice");
  cluster.kubectl("-n bakery wait --for=create serviceaccount/default configmap/kube-root-ca.crt");
  const before = cluster.revision();
  const deletion = JSON.parse(cluster.kubectl(`${as("dora")} delete --raw /api/v1/namespaces/bakery`)).metadata.resourceVersion;
  cluster.kubectl("wait --for=delete namespace/bakery");
  const { url } = await cluster.console();
  const rows = page.getByRole("table", { name: "Changes" }).locator("tr[aria-rowindex]");
  const panel = page.getByRole("complementary", { name: "Change" });

  await test.step("the overview, History and the slider have it once", async () => {
    await page.goto(url("overview"));
    await expect(rows.first()).toContainText(/dora.*namespaces\/bakery.*deleted/);
    await expect(rows.nth(1)).toContainText("alice");

    await openView(page, "History");
    await expect(rows.first()).toContainText(/dora.*namespaces\/bakery.*deleted, with (at least )?1[2-4] other objects/);
    await expect(rows.nth(1)).toContainText("alice");
    await rows.first().getByRole("button").click();
    await expect(panel.getByRole("link", { name: "Undo…" })).toHaveAttribute("href", new RegExp(`revision=${deletion}$`));
    await panel.getByRole("link", { name: "Last state" }).click();
    await expect(page.getByRole("region", { name: "Deletion" })).toContainText(/Deleted later.*dora/);

    await page.getByRole("button", { name: "Live" }).click();
    await page.getByRole("button", { name: "Previous act" }).click();
    await expect.poll(() => parameter(page, "at")).toBe(deletion);
  });

  await test.step("a diff's link opens the last state", async () => {
    await page.goto(url(`diff?ns=bakery&from=${before}`));
    await page.getByRole("link", { name: "configmaps/recipe-3" }).click();
    await openTab(page, "YAML");
    await expect(page.getByRole("region", { name: "YAML" })).toContainText("flour: 3 kg");
  });

  await test.step("an object's page names the author, and undoes the whole deletion", async () => {
    const notice = page.getByRole("region", { name: "Deletion" });
    await page.getByRole("button", { name: "Live" }).click();
    await expect(notice).toContainText(/^Deleted at .* by admin as dora, with namespaces\/bakery/);
    await expect(page.getByRole("main")).not.toContainText("Not found");
    await notice.getByRole("link", { name: "Last state" }).click();
    await expect(page.getByRole("heading", { name: "Metadata" })).toBeVisible();

    await notice.getByRole("link", { name: "Undo…" }).click();
    await confirm(page, "Undo");
    await expect(page.getByText("Undone:", { exact: true })).toBeVisible();
    expect(cluster.kubectl("-n bakery get configmap recipe-11 -o jsonpath={.data.flour}")).toBe("11 kg");
  });
});

test("a deletion names the user who asked for it, and not the one who removed the finalizer", async ({ page, cluster }) => {
  const map = configMap("default", "guarded", {});
  cluster.apply([{ ...map, metadata: { ...map.metadata, finalizers: ["example.com/guard"] } }]);
  cluster.kubectl(`${as("dora")} delete configmap guarded --wait=false`);
  cluster.kubectl(`${as("operator")} patch configmap guarded --type merge -p {"metadata":{"finalizers":null}}`);

  await page.goto((await cluster.console()).url("object?resource=configmaps&namespace=default&name=guarded"));
  await expect(page.getByRole("region", { name: "Deletion" })).toContainText("by admin as dora.");
});
