/** Every form and every changing button keeps the contract of forms/contract.ts. AREA chooses one file of cases. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { problems } from "./harness";

await import(`./forms/cases/${process.env["AREA"]}.ts`);

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
