/** Korean texts of the log. */
import type { log as en } from "./en";

export const log: typeof en = {
  title: "로그",
  closed: "monitoring 또는 administrator 태그가 있는 사용자만 볼 수 있습니다.",
  about: "모든 노드의 최신 로그입니다. 각 노드는 최대 2,000줄을 보관합니다. 그보다 오래된 로그는 노드가 로그를 기록하는 곳에 있습니다.",
  search: "로그 검색",
  none: "로그가 없습니다.",
  unreachable: (nodes) => `응답하지 않는 노드의 로그는 빠져 있습니다: ${nodes}.`,
  follow: "새 로그 표시",
  more: "더 보기",
  levels: { name: "수준", all: "모든 수준", info: "정보 이상", warning: "경고 이상", error: "오류" },
  written: {
    title: "로그 수준",
    about: "모든 노드가 각 영역을 이 수준부터 기록합니다. 변경은 즉시 적용되며 재시작 후에도 유지됩니다.",
    configured: "설정값 사용 (log_level)",
    areas: {
      logins: "실패한 로그인. debug에서는 성공한 로그인도 포함",
      changes: "누가 무엇을 변경했는지",
      clients: "노드가 끊어야 했던 연결",
      links: "Shovel, 페더레이션, MQTT 브리지",
      cluster: "멤버, 리더, 알람, 노드 간 연결",
      disk: "디스크 장애와 복구",
      tls: "인증서",
      node: "시작과 종료",
    },
  },
  area: "영역",
  areas: "모든 영역",
  node: "노드",
  nodes: "모든 노드",
};
