// Browsers that Playwright cannot drive. Each opens one page, and `read()` returns what `look` returns there.
import { freePorts, until } from "./processes.mjs";

const TV = new URL("tv.py", import.meta.url).pathname;

export async function chromium87(stage, uri, look) {
  const program = stage.start("/usr/bin/python3", [TV, uri, `JSON.stringify((${look})())`], {
    env: {
      ...process.env,
      HOME: await stage.folder(),
      QT_QPA_PLATFORM: "offscreen",
      QT_QUICK_BACKEND: "software",
      QTWEBENGINE_CHROMIUM_FLAGS:
        "--no-sandbox --disable-gpu --autoplay-policy=no-user-gesture-required",
    },
  });
  return Object.assign(program, { read: () => JSON.parse(program.words.STATE) });
}

export async function webkit(stage, uri, look) {
  const [port] = await freePorts(1);
  const screen = stage.start("Xvfb", [`:${port}`, "-displayfd", "1"]);
  await until("the display is ready", () => screen.log.includes(port));
  const own = {
    HOME: await stage.folder(),
    DISPLAY: `:${port}`,
    WEBKIT_DISABLE_DMABUF_RENDERER: "1",
  };
  stage.start("WebKitWebDriver", [`--port=${port}`], { env: { ...process.env, ...own } });
  const send = async (path, body, method = "POST") => {
    const init = { method, body: JSON.stringify(body) };
    return (await (await fetch(`http://127.0.0.1:${port}/session${path}`, init)).json()).value;
  };
  const { sessionId } = await until("WebKit starts", () => send("", { capabilities: {} }));
  await send(`/${sessionId}/url`, { url: uri });
  return {
    read: () => send(`/${sessionId}/execute/sync`, { script: `return (${look})()`, args: [] }),
    end: () => send(`/${sessionId}`, undefined, "DELETE"),
  };
}
