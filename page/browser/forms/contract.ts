/**
 * What every form and every changing button must do. A case says how to reach one, and the functions here test it.
 *
 * Each step of a case gets a new `id`, for the names of what it makes. Those in `cases/` run in `../forms.test.ts`.
 * One that needs a special cluster stands in that scenario. tests/house/test_page_forms.py finds what has no case.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Locator, Request } from "playwright-core";
import { api, expectFailedRequest, page, settle } from "../harness";

interface Case {
  /** The `name` of the form or button. */
  name: string;
  /** Makes what the case needs, and opens the view. It may return the place, if the view has the form several times. */
  open: (id: string) => Promise<Locator | void>;
  /** What the case changes, if the definitions and the numbers of messages do not show it. */
  state?: (id: string) => Promise<unknown>;
}

type Fill = (form: Locator, id: string) => Promise<unknown>;
type Step = (id: string) => Promise<unknown>;

let serial = 0;

/** A form that only shows something: submitting it changes nothing. `shown` waits for its answer. */
export function looks(each: Case & { fill: Fill; shown: Step }): void {
  test(`${each.name} changes nothing`, async () => {
    const { id, target } = await begin(each);
    await each.fill(target, id);
    const before = await stateOf(each, id);
    await submitButton(target).dblclick();
    await each.shown(id);
    assert.deepEqual(await stateOf(each, id), before);
  });
}

/** A form that makes something. `makeOther` makes another thing of the name that `fill` types. */
export function creates(each: Case & { fill: Fill; makeOther: Step }): void {
  testDoubleClick(each);
  test(`${each.name} refuses a name that exists`, () => refusal(each, each.makeOther));
}

/** A form that changes something. `changeElsewhere` changes the same thing in another way, as a second window would. */
export function edits(each: Case & { fill: Fill; changeElsewhere: Step }): void {
  test(`${each.name} writes nothing if nothing was changed`, async () => {
    const { id, target } = await begin(each);
    const before = await stateOf(each, id);
    assert.deepEqual(await writesOf(target, () => submitButton(target).click()), []);
    assert.deepEqual(await stateOf(each, id), before);
  });
  testDoubleClick(each);
  test(`${each.name} does not overwrite a change from elsewhere`, () => refusal(each, each.changeElsewhere));
}

/**
 * A button, or a form that acts on things. It is double-clicked, and so is the button of its dialog, if it has one.
 *
 * `meanwhile` runs before the last of these clicks, and brings what the action must spare: later messages, another row.
 * `check` then asserts that the action was done, and that this is still there.
 */
export function acts(each: Case & { fill?: Fill; asks?: boolean; meanwhile?: Step; check: Step }): void {
  test(`${each.name} acts once, and only on what it has named`, async () => {
    const { id, target } = await begin(each);
    await each.fill?.(target, id);
    const isForm = await target.evaluate((element) => element.tagName === "FORM");
    const writes = await writesOf(target, async () => {
      if (!each.asks) await each.meanwhile?.(id);
      await (isForm ? submitButton(target) : target).dblclick();
      if (!each.asks) return;
      await confirmation().waitFor();
      await each.meanwhile?.(id);
      await confirmation().dblclick();
    });
    assertOnce(writes);
    await each.check(id);
  });
}

function testDoubleClick(each: Case & { fill: Fill }): void {
  test(`${each.name} writes once on a double click`, async () => {
    const { id, target } = await begin(each);
    await each.fill(target, id);
    const before = await stateOf(each, id);
    assertOnce(await writesOf(target, () => submitButton(target).dblclick()));
    assert.notDeepEqual(await stateOf(each, id), before);
  });
}

async function refusal(each: Case & { fill: Fill }, interfere: Step): Promise<void> {
  const { id, target } = await begin(each);
  await each.fill(target, id);
  await interfere(id);
  const before = await stateOf(each, id);
  const refused = page.waitForResponse((response) => response.status() === 412);
  await writesOf(target, () => submitButton(target).click());
  await expectFailedRequest(412, new URL((await refused).url()).pathname);
  await target.getByRole("alert").filter({ hasText: /exists already|meanwhile/ }).first().waitFor();
  assert.deepEqual(await stateOf(each, id), before);
}

async function begin(each: Case): Promise<{ id: string; target: Locator }> {
  const id = `${each.name}-${++serial}`;
  const target = ((await each.open(id)) ?? page).locator(`[data-name="${each.name}"]`);
  await target.waitFor();
  return { id, target };
}

function submitButton(form: Locator): Locator {
  return form.locator("button[type=submit]").first();
}

function confirmation(): Locator {
  return page.locator("dialog[aria-labelledby=question] button.danger");
}

/** The requests that `act` causes, but for looks and previews. It waits until the form or button is at rest. */
async function writesOf(target: Locator, act: () => Promise<unknown>): Promise<string[]> {
  const writes: string[] = [];
  const note = (request: Request) => {
    if (request.method() !== "GET" && !request.url().includes("/api/dry-run/")) writes.push(`${request.method()} ${request.url()} ${request.postData()}`);
  };
  page.on("request", note);
  await act();
  await settle();
  const busy = page.locator("[aria-disabled=true]");
  await target.and(busy).or(target.locator(busy)).first().waitFor({ state: "detached" });
  page.off("request", note);
  return writes;
}

/** An action on several things, or in several pages, makes several requests, but none of them twice. */
function assertOnce(writes: readonly string[]): void {
  assert.ok(writes.length > 0, "nothing was written");
  assert.deepEqual(writes, [...new Set(writes)]);
}

async function stateOf(each: Case, id: string): Promise<unknown> {
  return [await api("GET", "definitions"), await api("GET", "queues?columns=vhost,name,messages_total"), await each.state?.(id)];
}
