/** The texts that all forms and actions share. */
export const forms = {
  save: "Save",
  saved: "Saved.",
  unchanged: "Nothing was changed, so there is nothing to save.",
  exists: "This name exists already, and nothing was changed. Choose another one.",
  conflict: "Somebody has changed or deleted this meanwhile, so nothing was done.",
  outdated: "Somebody has changed this since you began to edit it.",
  restart: "Discard my input and show it",
  askAgain: (question: string) =>
    `Nothing was done yet, because more would go now than you have confirmed. ${question} This includes whatever comes until you confirm.`,
  dismiss: "Dismiss",
  spaceInName: "A name cannot begin or end with a space.",
};
