import { defineConfig } from "@playwright/test";

export default defineConfig({
  testDir: "tests",
  fullyParallel: true,
  workers: 2,
  timeout: 180_000,
  expect: { timeout: 30_000 },
  reporter: "list",
  projects: [
    { name: "pages", testMatch: "*.spec.ts" },
    { name: "guest", testMatch: "*.guest.ts", timeout: 600_000 },
    { name: "bench", testMatch: "*.bench.ts", timeout: 3_600_000 },
    { name: "picture", testMatch: "*.picture.ts" },
  ],
  use: {
    actionTimeout: 30_000,
    viewport: { width: 1280, height: 800 },
    screenshot: "only-on-failure",
    launchOptions: { executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-proxy-server"] },
  },
});
