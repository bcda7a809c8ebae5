import { expect, test } from "vitest";
import { Asking } from "../src/membership/asking.js";
import { ChannelSearch } from "../src/membership/channel_search.js";
import { ElementChoice } from "../src/membership/element_choice.js";

test("a viewer is asked only after a node has said that it would be admitted", () => {
  const asking = new Asking(false);
  expect(asking.poll(false, 0)).toEqual({ checks: false, asks: false });
  expect(asking.poll(true, 1_000)).toEqual({ checks: true, asks: false });
  asking.refusal = undefined;
  expect(asking.poll(true, 2_000)).toEqual({ checks: false, asks: true });
  expect(asking.poll(true, 62_000).checks).toBe(true);
  asking.isAnswered = true;
  expect(asking.poll(true, 200_000)).toEqual({ checks: false, asks: false });
});

test("a new stream is looked up by its own playlists, and again only without a session", () => {
  const search = new ChannelSearch();
  for (const name of ["master", "low"]) search.loaded(name, 0);
  expect(search.poll(1_000, false, 1_000)).toEqual(["master", "low"]);
  expect(search.poll(1_000, false, 60_000)).toBeUndefined();
  expect(search.poll(1_000, true, 62_000)).toBeUndefined();
  expect(search.poll(1_000, false, 62_000)).toEqual(["master", "low"]);
  search.loaded("high", 70_000);
  search.loaded("another master", 100_000);
  expect(search.poll(101_000, true, 101_000)).toEqual(["another master", "high"]);
});

test("the widest live element wins, and a film only once it is known as the channel's", () => {
  const choice = new ElementChoice();
  const film = { currentSrc: "blob:film", duration: 600, clientWidth: 1_280 };
  const preview = { currentSrc: "blob:preview", duration: Infinity, clientWidth: 160 };
  const growing = { currentSrc: "blob:live", duration: 30, clientWidth: 640 };
  expect(choice.choose([film, preview, growing])).toBe(preview);
  growing.duration = 32;
  expect(choice.choose([film, preview, growing])).toBe(growing);
  expect(choice.choose([film])).toBeUndefined();
  choice.confirmed = film.currentSrc;
  expect(choice.choose([film])).toBe(film);
});
