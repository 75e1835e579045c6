/** Korean texts of the members and their moves. */
import type { members as en } from "./en";

export const members: typeof en = {
  states: { joining: "합류 중", leaving: "탈퇴 중" },
  processes: (up, all) => (up === all ? `프로세스 ${all}개` : `프로세스 ${all}개 중 ${up}개`),
  place: "영역 및 호스트",
  votes: "투표권",
  actions: "작업",
  replicas: (n) => `복제본: ${n}개.`,
  tolerated: (n) => `추가로 장애를 견딜 수 있는 노드: ${n}개.`,
  lastBackup: (when) => `마지막 백업: ${when}.`,
  noBackup: "아직 백업이 없습니다.",
  drain: "드레인",
  drainOf: (node) => `${node} 드레인`,
  drainQuestion: (node) => `${node} 노드를 클러스터에서 제외하시겠습니까? 복제본과 클라이언트가 다른 노드로 이동한 뒤 노드가 종료됩니다.`,
  servesPage: "이 페이지를 제공하는 노드입니다. 다른 노드에서 계속하십시오.",
  cancel: "드레인 취소",
  cancelOf: (node) => `${node} 드레인 취소`,
  moves: "진행 중인 변경",
  kinds: {
    join: (node) => `${node} 합류 중`,
    drain: (node) => `${node} 드레인 중`,
    replace: (node) => `${node} 교체 중`,
    rebalance: () => "복제본 재분배 중",
  },
  queueMove: {
    unnamed: "큐",
    way: (from, to) => `샤드 ${from} → ${to}`,
    reasons: { operator: "요청에 따라", load: "부하 분산", disk: "디스크 균형", colocation: "그룹에 합류" },
    states: { switching: "전환 중", throttling: "발행 속도 제한 중" },
    stop: "이동 중지",
    stopOf: (queue) => `${queue} 이동 중지`,
    stopQuestion: (queue, vhost) => `가상 호스트 “${vhost}”의 ${queue} 큐를 현재 위치에 두시겠습니까? 메시지는 모두 유지되고, 미완성 복사본은 삭제됩니다.`,
  },
  progress: (done, all) => `그룹 ${all}개 중 ${done}개`,
  copied: (size) => `${size} 복사됨`,
  waits: (reason) => `대기 사유: ${reason}.`,
};
