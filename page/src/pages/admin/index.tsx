/** The admin section: users, vhosts, policies and definitions. */
import "../../styles/admin.css";
import { route, linkTo } from "../../state/router";
import { isAdministrator, isPolicymaker } from "../../state/session";
import { t } from "../../i18n";
import { DefinitionsPage } from "./definitions";
import { PoliciesPage } from "./policies";
import { NewPolicyPage } from "./policies/new";
import { PolicyPage } from "./policies/policy";
import { UserPage } from "./users/user";
import { UsersPage } from "./users";
import { VhostPage } from "./vhosts/vhost";
import { VhostsPage } from "./vhosts";
import { Tabs } from "../../components/tabs";

const FOR_ADMINISTRATORS = ["users", "vhosts", "policies", "operator-policies", "definitions"] as const;
const FOR_POLICYMAKERS = ["policies"] as const;

export function AdminPage() {
  const texts = t.value.admin;
  const sections = isAdministrator() ? FOR_ADMINISTRATORS : isPolicymaker() ? FOR_POLICYMAKERS : [];
  const [, requested, ...names] = route.value.path;
  const section = sections.find((each) => each === requested) ?? sections[0];
  if (section === undefined) return <p class="stale">{texts.closed}</p>;
  return (
    <>
      <Tabs
        label={texts.sections.name}
        current={section}
        tabs={sections.map((id) => ({ id, name: texts.sections[id], href: linkTo(["admin", id]) }))}
      />
      {pageFor(section, section === requested ? names : [])}
    </>
  );
}

function pageFor(section: (typeof FOR_ADMINISTRATORS)[number], [first, second]: readonly string[]) {
  const key = JSON.stringify([section, first, second]);
  if (section === "users") return first === undefined ? <UsersPage /> : <UserPage key={key} name={first} />;
  if (section === "vhosts") return first === undefined ? <VhostsPage /> : <VhostPage key={key} name={first} />;
  if (section === "definitions") return <DefinitionsPage />;
  if (first === undefined) return <PoliciesPage key={key} kind={section} />;
  if (second === undefined) return <NewPolicyPage key={key} kind={section} />;
  return <PolicyPage key={key} kind={section} vhost={first} name={second} />;
}
