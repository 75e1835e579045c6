/** The login, and the forms and buttons about nodes and their logs. Drains, moves and standbys have their own scenarios. */
import assert from "node:assert/strict";
import { api, logOut, page, visit } from "../../harness";
import { acts, edits, looks } from "../contract";

const LEVELS = "global-parameters/log_levels";

looks({
  name: "login",
  open: () => visit("#/nodes").then(logOut),
  fill: async (form) => {
    await form.getByLabel("User name").fill("guest");
    await form.getByLabel("Password").fill("guest");
  },
  shown: () => page.locator("button.user").waitFor(),
});

edits({
  name: "log-levels",
  open: async () => {
    await api("PUT", LEVELS, { value: { tls: "error" } });
    await visit("#/log");
    await page.getByRole("button", { name: "Log levels" }).click();
  },
  fill: (form) => form.locator("[name=logins]").selectOption("debug"),
  changeElsewhere: () => api("PUT", LEVELS, { value: { links: "warning" } }),
  state: () => api("GET", LEVELS),
});

/** The nodes whose row in a list of the API passes a test. */
async function nodesIn(path: string, passes: (row: any) => boolean): Promise<string[]> {
  return (await api<{ name: string }[]>("GET", path)).filter(passes).map(({ name }) => name);
}

acts({
  name: "shrink",
  open: () => visit("#/nodes/n2"),
  asks: true,
  check: async () => assert.deepEqual(await nodesIn("cluster/disks", ({ shrink }) => shrink !== "idle"), ["n2"]),
});

acts({
  name: "scrub",
  open: () => visit("#/nodes/n3"),
  check: async () => {
    assert.deepEqual(await nodesIn("cluster/disks/scrub", ({ state, ended_ms }) => state === "running" || ended_ms !== null), ["n3"]);
  },
});
