/** All policies, or all operator policies. */
import { POLICIES, type Policy, type PolicyKind } from "../../../api/policies";
import { ListPage, useList } from "../../../components/list-page";
import { Table } from "../../../components/table";
import { linkTo } from "../../../state/router";
import { t } from "../../../i18n";
import { count, withVisibleSpaces } from "../../../i18n/format";
import { useAccess } from "../../../hooks/access";
import { isAdministrator } from "../../../state/session";

export function PoliciesPage({ kind }: { kind: PolicyKind }) {
  const { policies: texts, search, sections } = t.value.admin;
  const { columns } = texts;
  const list = POLICIES[kind];
  const mayAdd = useAccess().vhosts().length > 0 || isAdministrator();
  return (
    <ListPage
      title={sections[kind]}
      about={texts.about[kind]}
      list={list}
      live={useList(list)}
      search={search}
      toolbar={mayAdd && <a class="button" href={linkTo(["admin", kind, "new"])}>{texts.new[kind]}</a>}
    >
      {(policies) => (
        <Table
          name={sections[kind]}
          none={texts.none}
          columns={[
            { name: columns.name, column: "name", isText: true },
            { name: columns.pattern, column: "pattern", isText: true },
            { name: columns.applyTo, column: "apply-to", isText: true },
            { name: columns.sets, column: "definition", isText: true },
            { name: columns.priority, column: "priority" },
          ]}
          rows={policies}
        >
          {(policy) => <Row key={JSON.stringify([policy.vhost, policy.name])} kind={kind} policy={policy} />}
        </Table>
      )}
    </ListPage>
  );
}

function Row({ kind, policy }: { kind: PolicyKind; policy: Policy }) {
  const texts = t.value.admin.policies;
  return (
    <tr>
      <th scope="row">
        <a href={linkTo(["admin", kind, policy.vhost, policy.name])}>{policy.name}</a>
        {policy.vhost !== "/" && <small> {policy.vhost}</small>}
      </th>
      <td>{policy.pattern === "" ? texts.any : <code>{withVisibleSpaces(policy.pattern)}</code>}</td>
      <td>{(texts.targets as Record<string, string>)[policy["apply-to"]] ?? policy["apply-to"]}</td>
      <td class="names">
        {Object.entries(policy.definition).map(([key, value]) => <code key={key}>{key}: {JSON.stringify(value)}</code>)}
      </td>
      <td class="n">{count(policy.priority)}</td>
    </tr>
  );
}
