// Opens the player page at the given address and agrees to share. The library's tests use it.
import { loadPackage } from "./packages.mjs";

const { chromium } = loadPackage("playwright-core");

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
});
const page = await browser.newPage();
await page.addInitScript('localStorage.setItem("espalier-consent", "share")');
await page.goto(process.argv[2]);
