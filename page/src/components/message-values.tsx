/** The properties, headers and MQTT user properties of a message. They stand apart, because their names may be the same. */
import { t } from "../i18n";
import { Values } from "./values";

interface Props {
  properties: Record<string, unknown> & { headers?: Record<string, unknown>; user_properties?: readonly (readonly [string, string])[] };
}

export function MessageValues({ properties: { headers = {}, user_properties: pairs = [], ...properties } }: Props) {
  const texts = t.value.messages;
  const groups = [
    { name: texts.properties, values: Object.entries(properties) },
    { name: texts.headers, values: Object.entries(headers) },
    { name: texts.userProperties, values: pairs },
  ];
  return (
    <>
      {groups.filter(({ values }) => values.length > 0).map(({ name, values }) => (
        <div key={name} class="message-values" role="group" aria-label={name}>
          <strong>{name}</strong>
          <Values of={values} />
        </div>
      ))}
    </>
  );
}
