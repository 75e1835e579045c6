/** An administrator looks at a standby, and stays on the page while it is promoted. */
import { test } from "node:test";
import { checkPage, control, expectFailedRequest, openAndLogIn, page } from "./harness";

test("a standby shows its state and its primary", async () => {
  await openAndLogIn("");
  await page.getByRole("heading", { name: "Standby" }).waitFor();
  await page.locator("dl.numbers").getByText("following").waitFor();
  await page.getByText(/^http:\/\/127\.0\.0\.1:\d+$/).waitFor();
  await expectFailedRequest(503, "/api/");
  await checkPage("standby");
});

// Requests fail while the node changes its role, so this scenario does not end with a look at the console.
test("after the promotion the page is that of a running cluster", async () => {
  await control("promote");
  await page.getByRole("link", { name: "Cluster", exact: true }).click();
  await page.getByText(/took over by a planned switch/).waitFor();
  await checkPage("promoted");
});
