// Opens broken pages in the real browser.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { serve } from "../../../testing/browser/http.mjs";
import { until } from "../../../testing/browser/processes.mjs";
import { launch } from "../lib/chromium.mjs";
import { PageFault, checkRecords, startWatching } from "../lib/faults.mjs";

const SCRIPTS = {
  "/sound": "window.watch = () => {}",
  "/throws": "window.watch = () => { setTimeout(() => { throw new Error('in a timer') }) }",
  "/rejects": "window.watch = () => { Promise.reject(new Error('in a promise')) }",
  "/broken": "throw new Error('while loading')",
};

const host = "127.0.0.1";
const server = await serve(
  ({ url }, response) =>
    response.setHeader("Content-Type", "text/html").end(`<script>${SCRIPTS[url] ?? ""}</script>`),
  { host },
);
const browser = await launch({ host, stream: { isLight: true } });
after(() => Promise.all([browser.close(), server.end()]));

async function open(url) {
  const errors = [];
  await startWatching(await browser.newPage(), url, {}, errors);
  return errors;
}

const recordOf = (visit) => ({ scene: "visits", system: "plain", run: 1, visits: [visit] });
const isFault = (pattern) => (error) => error instanceof PageFault && pattern.test(error.message);

test("a page that is no secure context is refused", () =>
  assert.rejects(open(`data:text/html,${SCRIPTS["/sound"]}`), isFault(/no secure context/)));

test("a page that fails to load says why", () =>
  assert.rejects(open(`${server.uri}/broken`), isFault(/did not start: .*while loading/)));

for (const [path, message] of [
  ["/throws", /in a timer/],
  ["/rejects", /in a promise/],
])
  test(`a page that ${path.slice(1)} later fails the comparison`, async () => {
    const errors = await open(server.uri + path);
    await until("the error is noted", () => errors.length > 0);
    const ofVisits = recordOf({ errors, last: { firstFrame: 1 } });
    for (const record of [ofVisits, { viewers: [{ errors }] }])
      assert.throws(() => checkRecords([record]), isFault(message));
  });

test("a visit without a frame, or with wrong bytes, fails the comparison", () => {
  for (const [last, message] of [
    [{}, /no frame/],
    [{ firstFrame: 1, wrongFragments: 1 }, /other bytes/],
  ])
    assert.throws(() => checkRecords([recordOf({ errors: [], last })]), isFault(message));
});

test("a sound page passes", async () => {
  const errors = await open(`${server.uri}/sound`);
  checkRecords([recordOf({ errors, last: { firstFrame: 1, wrongFragments: 0 } })]);
});
