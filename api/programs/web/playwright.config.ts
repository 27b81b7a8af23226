// Runs the files in browser/ in the machine's own Chromium. `api/tests/console` sets up what they need.

import { defineConfig } from "@playwright/test";

export default defineConfig({
  testDir: "browser",
  workers: 1,
  forbidOnly: true,
  reporter: "list",
  timeout: 120_000,
  expect: { timeout: 20_000 },
  use: {
    actionTimeout: 20_000,
    // The browser does not know the test cluster's CA.
    ignoreHTTPSErrors: true,
    viewport: { width: 1366, height: 860 },
    screenshot: "only-on-failure",
    launchOptions: { executablePath: process.env.RECKON_CHROMIUM, args: ["--disable-gpu", "--disable-quic"] },
  },
  projects: [
    { name: "tests", testMatch: "*.spec.ts" },
    { name: "screenshots", testMatch: "screenshots.ts" },
    { name: "benchmark", testMatch: "benchmark.ts", timeout: 0 },
  ],
});
