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
  area: "영역",
  areas: "모든 영역",
  node: "노드",
  nodes: "모든 노드",
};
