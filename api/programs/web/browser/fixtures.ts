// What every test gets: a cluster that the tests share, and a page that fails the test if it breaks the console's rules.

import { test as base, expect, type Page } from "@playwright/test";
import { Cluster } from "./cluster";
import { Issuer } from "./issuer";

export const test = base.extend<object, { upFlags: string; issuer: Issuer; cluster: Cluster }>({
  upFlags: ["--servers 1 --agents 0 --simulated-nodes 4", { option: true, scope: "worker" }],
  issuer: [
    // biome-ignore lint/correctness/noEmptyPattern: Playwright finds a fixture's dependencies in this pattern
    async ({}, provide) => {
      const issuer = await Issuer.start();
      await provide(issuer);
      issuer.stop();
    },
    { scope: "worker" },
  ],
  cluster: [
    async ({ upFlags, issuer }, provide) => {
      const cluster = new Cluster();
      try {
        await cluster.start([...upFlags.replace("FOLDER", cluster.folder).split(" "), ...issuer.flags(cluster.folder)]);
        await provide(cluster);
      } finally {
        await cluster.stop();
      }
    },
    { scope: "worker", timeout: 180_000 },
  ],
  page: async ({ page }, provide) => {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(`uncaught: ${error.message}`));
    page.on("dialog", (dialog) => {
      faults.push(`a script opened a dialog: ${dialog.message()}`);
      void dialog.dismiss();
    });
    page.on("console", (message) => {
      if (/Content.Security.Policy|Trusted/.test(message.text())) faults.push(message.text());
    });
    page.on("request", (request) => {
      if (!["127.0.0.1", "localhost"].includes(new URL(request.url()).hostname))
        faults.push(`a request to another host: ${request.url()}`);
    });
    await provide(page);
    expect(faults).toEqual([]);
  },
});

/** For a test that runs containers. */
export const withAgent = test.extend<object>({ upFlags: ["--servers 1 --agents 1", { scope: "worker" }] });

/** The value of a parameter in the page's URL. */
export const parameter = (page: Page, name: string) => new URL(page.url()).searchParams.get(name);

export const field = (page: Page, label: string) =>
  page.locator("label", { has: page.getByText(label, { exact: true }) }).locator("input");

export async function search(page: Page, text: string) {
  await page.getByRole("searchbox").fill(text);
  await page.getByRole("searchbox").press("Enter");
}

export async function openView(page: Page, name: string) {
  await page.getByRole("navigation", { name: "Views" }).getByRole("link", { name }).click();
}

export async function openTab(page: Page, name: string) {
  await page.getByRole("navigation", { name: "Tabs" }).getByRole("link", { name }).click();
}

export async function enter(page: Page, label: string, text: string) {
  const input = field(page, label);
  await input.fill(text);
  await input.press("Enter");
}

export async function signIn(page: Page, url: string, token: string) {
  await page.goto(url);
  await enter(page, "Bearer token", token);
}

export async function confirm(page: Page, verb: "Restore" | "Undo") {
  await page.getByRole("button", { name: `${verb}…` }).click();
  await page.getByRole("dialog").getByRole("button", { name: verb }).click();
}
