/** The `vhost` field of a form that declares a queue or an exchange. */
export function VhostSelect({ label, vhosts }: { label: string; vhosts: readonly string[] }) {
  return (
    <label>
      {label}{" "}
      <select name="vhost">{vhosts.map((vhost) => <option key={vhost} value={vhost}>{vhost}</option>)}</select>
    </label>
  );
}
