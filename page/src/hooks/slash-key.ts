/** The key `/` focuses a search box. */
import { useLayoutEffect } from "preact/hooks";

/** `box` returns null if the key is not meant for it. */
export function useSlashKey(box: () => HTMLInputElement | null): void {
  // A layout effect, so that the shortcut works as soon as the box is visible.
  useLayoutEffect(() => {
    const focusOnSlash = (event: KeyboardEvent) => {
      const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
      const target = event.key !== "/" || event.ctrlKey || event.metaKey || isTyping ? null : box();
      if (target === null) return;
      event.preventDefault();
      target.focus();
    };
    document.addEventListener("keydown", focusOnSlash);
    return () => document.removeEventListener("keydown", focusOnSlash);
  }, []);
}
