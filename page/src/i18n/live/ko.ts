/** Korean texts of the live view. */
import type { live as en } from "./en";

export const live: typeof en = {
  tab: "실시간",
  exchange: {
    filter: "라우팅 키",
    about: "이 익스체인지에 발행되는 메시지의 사본입니다. 받는 큐가 없어도 표시됩니다. 키에서 *는 한 단어, #은 임의 개수의 단어입니다.",
  },
  topic: {
    filter: "토픽 필터",
    about: "발행되는 메시지의 사본입니다. 구독자가 없어도 표시됩니다. 필터에서 +는 한 레벨, #은 그 아래 전체입니다.",
  },
  apply: "적용",
  pause: "일시 중지",
  resume: "재개",
  clear: "지우기",
  watching: "보는 중",
  paused: "일시 중지됨",
  seen: (n) => `메시지: ${n}`,
  waiting: "메시지를 기다리는 중 …",
  unroutable: "라우팅 불가",
  missing: "지금은 이 익스체인지가 없습니다. 다시 선언되면 계속 표시합니다.",
  retained: "보존",
  cut: "앞부분만 표시됩니다.",
  skipped: (n) => `표시되지 않은 메시지: ${n}개. 모두 보려면 필터를 좁히십시오.`,
  gap: (nodes) => `이 구간의 메시지가 빠져 있을 수 있습니다. 보지 않은 노드: ${nodes}.`,
  unreachable: (nodes) => `${nodes} 노드가 응답하지 않습니다. 그곳에서 발행되는 메시지는 표시되지 않습니다.`,
  forbidden: "읽을 권한이 없습니다. 바인딩하고 읽을 수 있는 큐가 필요합니다. 토픽 권한으로 제한되어 있다면 허용된 필터를 입력하십시오.",
};
