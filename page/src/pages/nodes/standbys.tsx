/** The standbys of the cluster with their ages, and the switch by which it took over itself. */
import { forgetStandby, type Site } from "../../api/standby";
import { Card } from "../../components/card";
import { ConfirmButton } from "../../components/confirm-button";
import { t } from "../../i18n";
import { dateTime, duration, timestamp } from "../../i18n/format";
import { isAdministrator } from "../../state/session";

export function Standbys({ site: { standbys, predecessor, has_replicas: hasReplicas } }: { site: Site }) {
  const texts = t.value.standby;
  if (standbys.length === 0 && predecessor === null) return null;
  return (
    <Card title={texts.title}>
      {predecessor !== null && (
        <p class="hint">
          {predecessor.is_planned
            ? texts.planned(timestamp(predecessor.promoted_ms))
            : texts.forced(timestamp(predecessor.promoted_ms), dateTime(predecessor.instant_ms))}{" "}
          {!hasReplicas && texts.fewReplicas}
        </p>
      )}
      {standbys.length === 0 ? <p class="hint">{texts.none}</p> : (
        <div class="wide" tabIndex={0} role="group" aria-label={texts.title}>
          <table>
            <thead>
              <tr>
                <th>{texts.name}</th><th class="n">{texts.age}</th><th class="n">{texts.ageMax}</th><th class="n">{texts.instant}</th>
                {isAdministrator() && <th class="n">{t.value.members.actions}</th>}
              </tr>
            </thead>
            <tbody>
              {standbys.map(({ name, age_ms, age_ms_max, instant_ms, is_too_old }) => (
                <tr key={name}>
                  <th scope="row">{name}</th>
                  <td class="n">{is_too_old && <span class="badge bad">{texts.tooOld}</span>} {duration(age_ms)}</td>
                  <td class="n">{duration(age_ms_max)}</td>
                  <td class="n">{dateTime(instant_ms)}</td>
                  {isAdministrator() && (
                    <td class="n">
                      <ConfirmButton
                        name="forget-standby"
                        action={texts.forget}
                        label={texts.forgetOf(name)}
                        question={texts.forgetQuestion(name)}
                        onConfirm={() => forgetStandby(name)}
                        isPlain
                      />
                    </td>
                  )}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </Card>
  );
}
