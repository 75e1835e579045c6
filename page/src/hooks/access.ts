/**
 * What the user's permissions allow, so that the page offers no action that the node would refuse.
 *
 * This only hides controls; the node enforces. So where the permissions cannot be loaded, everything is offered.
 */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { ACTIONS, loadAllowedNames, type Action, type AllowedNames, type OwnPermission } from "../api/own-permissions";
import { useLive, type Live } from "./live";

/** A queue or an exchange. Permissions do not distinguish them. */
export interface Resource {
  vhost: string;
  name: string;
}

export interface Access {
  /** Until then, `may` is false. */
  isLoaded: boolean;
  /** For the resources that `useAccess` was given. */
  may: (action: Action, resource: Resource) => boolean;
  /** Whether the action is allowed for any name in the vhost. */
  maySome: (action: Action, vhost: string) => boolean;
  /** The vhosts in which the user has permissions, or in which `action` is allowed for any name. */
  vhosts: (action?: Action) => string[];
}

/** Provided by the layout, which keeps it up to date. */
export const OwnPermissions = createContext<Pick<Live<OwnPermission[]>, "value" | "error">>({ value: null, error: null });

const EVERYTHING = ".*";
const NOTHING = ["", "^$"];
const UNRESTRICTED: Access = { isLoaded: true, may: () => true, maySome: () => true, vhosts: () => ["/"] };

export function useAccess(resources: readonly Resource[] = []): Access {
  const own = useContext(OwnPermissions);
  const permissions = own.value ?? [];
  const toMatch = permissions
    .filter((permission) => ACTIONS.some((action) => ![EVERYTHING, ...NOTHING].includes(permission[action])))
    .map(({ vhost }) => ({ vhost, names: [...new Set(resources.filter((each) => each.vhost === vhost).map(({ name }) => name))].sort() }))
    .filter(({ names }) => names.length > 0);
  const matched = useLive(
    async (signal) => toMatch.length === 0 ? null : new Map<string, AllowedNames>(
      await Promise.all(toMatch.map(async ({ vhost, names }) => [vhost, await loadAllowedNames(vhost, names, signal)] as const)),
    ),
    JSON.stringify([permissions, toMatch]),
    null,
  );
  if (own.value === null && own.error !== null) return UNRESTRICTED;

  const patternOf = (action: Action, vhost: string) => permissions.find((each) => each.vhost === vhost)?.[action] ?? "";
  const maySome = (action: Action, vhost: string) => !NOTHING.includes(patternOf(action, vhost));
  const matches = (action: Action, { vhost, name }: Resource) =>
    matched.error !== null || (matched.value?.get(vhost)?.[action].includes(name) ?? false);
  return {
    isLoaded: own.value !== null && (toMatch.length === 0 || matched.value !== null || matched.error !== null),
    may: (action, resource) => patternOf(action, resource.vhost) === EVERYTHING || (maySome(action, resource.vhost) && matches(action, resource)),
    maySome,
    vhosts: (action) => permissions.map(({ vhost }) => vhost).filter((vhost) => action === undefined || maySome(action, vhost)).sort(),
  };
}
