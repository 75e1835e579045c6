/** A node runs short of memory, and then of disk space. The page says so, and what helps, until it is over. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, control, openAndLogIn, page, problems } from "./harness";

const alarms = () => page.getByRole("region", { name: "Alarms" });
const card = (name: string) => page.getByRole("region", { name, exact: true });

async function openNodeOfAlarm(): Promise<void> {
  await alarms().getByRole("link", { name: "n1" }).first().click();
  await page.getByRole("heading", { name: "n1" }).waitFor();
}

async function awaitCalm(): Promise<void> {
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByText("No alarms.").waitFor();
}

test("a memory alarm names its limit, and ends when that is raised", async () => {
  await openAndLogIn("");
  await awaitCalm();
  await control("limit the memory");
  await alarms().getByText(/that RLIMIT_DATA allows/).waitFor();
  await alarms().getByText("Publishers are blocked until consumers have caught up.").waitFor();
  await openNodeOfAlarm();
  await card("Memory").getByText("The node is short of memory.").waitFor();
  await checkPage("memory-alarm");
  await control("lift the limit");
  await awaitCalm();
});

test("a disk alarm says what is free and what helps, and ends when the queue is purged", async () => {
  await control("fill the disk");
  await alarms().getByText(/MiB are free for .*, less than \d+ MiB/).waitFor();
  await alarms().getByText("Publishers are blocked while a shard needs this disk.").waitFor();
  await openNodeOfAlarm();
  await card("Disk").getByText("The node is low on disk space.").waitFor();
  await checkPage("disk-alarm");
  await api("DELETE", "queues/%2F/bulk/contents");
  await awaitCalm();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
