/** The texts that all forms and actions share. */
export const forms = {
  save: "Save",
  saved: "Saved.",
  unchanged: "Nothing was changed, so there is nothing to save.",
  exists: "This name exists already, and nothing was changed. Choose another one.",
  conflict: "Somebody has changed or deleted this meanwhile, so nothing was done.",
  outdated: "Somebody has changed this since you began to edit it.",
  restart: "Discard my input and show it",
  dismiss: "Dismiss",
  spaceInName: "A name cannot begin or end with a space.",
};
