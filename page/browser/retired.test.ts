/** An administrator looks at a retired primary, and forgets one of its standbys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { acts } from "./forms/contract";
import { checkPage, openAndLogIn, page, problems } from "./harness";

const row = (name: string) => page.getByRole("region", { name: "Standbys" }).getByRole("row").filter({ hasText: name });

test("a banner names the successor, and the standbys have their ages", async () => {
  await openAndLogIn("#/nodes");
  await page.getByText("This cluster is retired. Its successor is west.").waitFor();
  await row("west").waitFor();
  await row("south").getByText("too old").waitFor();
  await checkPage("retired");
});

acts({
  name: "forget-standby",
  open: async () => row("south"),
  asks: true,
  check: async () => {
    await row("south").waitFor({ state: "detached" });
    await row("west").waitFor();
  },
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
