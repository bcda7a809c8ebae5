// A site's own service worker, which imports Espalier's.
/* global importScripts, self */
importScripts("/espalier-worker.js");
self.addEventListener("activate", (event) => event.waitUntil(self.clients.claim()));
self.addEventListener("fetch", (event) => {
  if (event.request.url.endsWith("/own")) event.respondWith(new self.Response("the site's"));
});
