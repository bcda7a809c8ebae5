// The dashboard in Firefox. It must show the audience and its tree, and follow their changes.
import { until } from "../processes.mjs";

export default async function firefoxDashboard(stage, say) {
  await stage.native();
  const browser = await stage.firefox({ secure: false });
  const tab = await stage.tab(`${stage.endpoint}/#token=${stage.node.token}`, {}, browser);
  await until("the scene's channel can be chosen", () =>
    tab.evaluate((channel) => {
      const choice = document.querySelector("#channel");
      const option = [...choice.options].find(({ text }) => text === channel);
      if (!option) return false;
      choice.value = option.value;
      return choice.dispatchEvent(new Event("change", { bubbles: true }));
    }, stage.watched),
  );
  const shows = (count) =>
    until(`${count} viewers are shown`, async () => {
      const shown = await tab.evaluate(() => [
        document.querySelector('[data-figure="Audience"]').innerText.split("\n")[1],
        document.querySelector("#count").textContent,
      ]);
      return shown[0] === String(count) && shown[1].startsWith(`${count} peer`) && shown;
    });
  await shows(1);
  await stage.native({ consumer: true });
  say("shown:", (await shows(2)).join(", "));
  const errors = tab.log.filter((line) => /Error/.test(line));
  if (errors.length > 0) throw new Error(errors.join("\n"));
}
