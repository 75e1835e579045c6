/** The texts that all forms and actions share. */
import type { forms as en } from "./en";

export const forms: typeof en = {
  save: "저장",
  saved: "저장했습니다.",
  unchanged: "바뀐 내용이 없어 저장할 것이 없습니다.",
  exists: "이미 있는 이름이어서 아무것도 바꾸지 않았습니다. 다른 이름을 고르세요.",
  conflict: "그사이 다른 사람이 변경하거나 삭제해서 아무것도 하지 않았습니다.",
  outdated: "편집을 시작한 뒤에 다른 사람이 변경했습니다.",
  restart: "내 입력을 버리고 현재 값 보기",
  askAgain: (question) =>
    `확인하신 것보다 더 많은 것이 사라지게 되어 아직 아무것도 하지 않았습니다. ${question} 확인할 때까지 들어오는 것도 모두 포함됩니다.`,
  dismiss: "닫기",
  spaceInName: "이름은 공백으로 시작하거나 끝날 수 없습니다.",
};
