/** Korean texts of one connection, and of what is selected in lists. */
import type { Texts } from "../en";

export const connection: Texts["connection"] = {
  address: "주소",
  client: "클라이언트",
  vhost: "가상 호스트",
  state: "상태",
  states: { running: "실행 중", flow: "흐름 제어 중(백프레셔)", blocked: "차단됨(메모리 또는 디스크 알람)", closing: "닫는 중" },
  opened: "연결 시각",
  close: "연결 닫기",
  channels: "채널",
  noChannels: "클라이언트가 연 채널이 없습니다.",
  noConsumers: "소비자가 없습니다.",
  confirms: "발행 확인",
  transactions: "트랜잭션",
  unlimited: "제한 없음",
  container: "컨테이너",
  session: {
    title: (n) => `세션 ${n}`,
    noLinks: "링크가 없습니다.",
    unsettled: (n) => `클라이언트가 아직 확인하지 않은 메시지: ${n}개.`,
    windowClosed: "클라이언트의 세션 윈도가 닫혀 있어 메시지가 전달되지 않습니다.",
    link: "링크",
    publishes: "발행",
    consumes: "소비",
    anonymous: "(메시지마다 지정)",
    credit: "크레딧",
    deliveryCount: "전달 횟수",
  },
  columns: {
    number: "번호",
    mode: "방식",
    published: "초당 발행",
    delivered: "초당 전달",
    unacked: "미확인(Unacked)",
    unconfirmed: "발행 확인 없음",
    tag: "소비자",
    queue: "큐",
    channel: "채널",
    prefetch: "프리페치",
    since: "가장 오래된 미확인 메시지",
  },
};

export const select: Texts["select"] = {
  all: "모두 선택",
  one: (name) => `${name} 선택`,
  number: (n) => `${n}개 선택됨`,
  hint: "여러 행을 선택하면 한 번에 처리할 수 있습니다.",
  connections: (n) => `연결 ${n}개를 닫으시겠습니까? 대부분의 클라이언트는 자동으로 다시 연결합니다.`,
  purge: (queues, messages) => `큐 ${queues}개를 비우시겠습니까? 메시지 ${messages}개가 사라집니다.`,
  delete: (queues, messages) => `큐 ${queues}개와 메시지 ${messages}개를 삭제하시겠습니까?`,
};
