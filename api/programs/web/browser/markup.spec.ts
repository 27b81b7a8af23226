// Users' text stays text. The `page` fixture also fails a test if a script runs, or if the content security policy had to stop one.

import { expect, type Page } from "@playwright/test";
import { enter, openTab, openView, test, withAgent } from "./fixtures";
import { BERTHS, berth, namespace } from "./objects";

/** It has no slash, so it is a valid name for a Role. */
const NAME = "<img src=x onerror=alert(1)>";
const SCRIPT = '"><script>alert(2)</script><a href="javascript:alert(3)">';

async function expectAsText(page: Page, ...texts: string[]) {
  const main = page.getByRole("main");
  for (const text of texts) await expect(main).toContainText(text);
  await expect(main.locator("img, script, a[href^=javascript]")).toHaveCount(0);
}

test("markup in names, users, annotations and columns is not executed", async ({ page, cluster }) => {
  cluster.apply([namespace("markup"), BERTHS]);
  cluster.kubectl("wait crd/berths.example.com --for condition=Established");
  const before = cluster.revision();
  const metadata = { namespace: "markup", name: NAME, annotations: { note: SCRIPT, reversed: "a\u202eb" } };
  const role = { apiVersion: "rbac.authorization.k8s.io/v1", kind: "Role", metadata };
  cluster.kubectl(["create", "-f", "-", "--as", "<script>alert(4)</script>", "--as-group", "system:masters"], role);
  cluster.apply([berth("markup", "north", SCRIPT)]);

  await page.goto((await cluster.console()).url("resources?ns=markup&resource=example.com/berths"));
  await expectAsText(page, "Ship", SCRIPT);
  await openView(page, "History");
  await expectAsText(page, NAME, "<script>alert(4)</script>");
  await openView(page, "Timeline");
  await page.getByRole("link", { name: NAME }).click();
  await expectAsText(page, NAME, SCRIPT, "a\\u202eb");
  for (const tab of ["YAML", "Blame"]) {
    await openTab(page, tab);
    await expectAsText(page, "<script>alert(2)</script>");
  }
  await openView(page, "Diff");
  await enter(page, "From", String(before));
  await enter(page, "Kind", "roles");
  await expectAsText(page, NAME, "<script>alert(2)</script>");
  await openView(page, "Restore");
  await enter(page, "Go to", String(before));
  await expectAsText(page, NAME);
});

withAgent("markup in a container's live log is not executed", async ({ page, cluster }) => {
  cluster.runScript("talker", 'n=0; while :; do n=$((n + 1)); echo "line $n: $0"; sleep 1; done', NAME + SCRIPT);
  await page.goto((await cluster.console()).url("object?resource=pods&namespace=default&name=talker&tab=logs"));
  await expectAsText(page, `line 1: ${NAME}${SCRIPT}`);
  const shown = await page.getByRole("region", { name: "Log" }).locator("time").count();
  await expectAsText(page, `line ${shown + 1}: ${NAME}`);
});
