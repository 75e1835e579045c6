/** The page does not depend on when things arrive. integration/page/test_page_timing.py starts it, with a message in the queue "tea". */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { test } from "node:test";
import { expectFailedRequest, openAndLogIn, openTab, page, problems } from "./harness";

/** The inodes of the netlink sockets of the family NETLINK_ROUTE, which reports the machine's addresses. */
function routeSockets(): string[] {
  const rows = readFileSync("/proc/net/netlink", "utf8").trim().split("\n").map((row) => row.trim().split(/\s+/));
  return rows.filter(([, family]) => family === "0").map((row) => `socket:[${row.at(-1)}]`);
}

function openFiles(pid: number): string[] {
  return readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return [readlinkSync(`/proc/${pid}/fd/${fd}`)];
    } catch {
      return []; // closed meanwhile
    }
  });
}

test("a load that was cut off is repeated, also where the page does not watch", async () => {
  await openAndLogIn("#/queues/%2F/tea");
  await page.route(/\/tea\/messages\?/, (route) => route.abort("connectionreset"), { times: 1 });
  await openTab("Messages");
  await expectFailedRequest("net::ERR_CONNECTION_RESET", "/tea/messages");
  await page.locator("summary", { hasText: "sencha" }).waitFor();
});

test("the page changes with its URL, so no input goes to the one before", async () => {
  const heading = await page.evaluate(async () => {
    location.hash = "#/exchanges";
    // Microtasks only: no other event can come between.
    for (let turn = 0; turn < 10; turn++) await Promise.resolve();
    return document.querySelector("h1")?.textContent;
  });
  assert.equal(heading, "Exchanges");
});

test("the browser does not learn of containers that start beside it", { skip: process.platform !== "linux" }, async () => {
  const devtools = await page.context().browser()!.newBrowserCDPSession();
  const { processInfo } = await devtools.send("SystemInfo.getProcessInfo");
  const files = openFiles(processInfo.find(({ type }) => type === "browser")!.id);
  assert.ok(files.length > 0);
  assert.deepEqual(routeSockets().filter((each) => files.includes(each)), []);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
