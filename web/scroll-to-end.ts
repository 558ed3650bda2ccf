import { useLayoutEffect, useRef } from 'preact/hooks';

const NEAR_PX = 10;

/** Scrolls to the end of a box whenever `now` changes, unless the user has scrolled up. */
export function useScrollToEnd<Box extends HTMLElement>(now: unknown) {
  const box = useRef<Box>(null);
  const end = useRef(0);
  useLayoutEffect(() => {
    const { current } = box;
    if (current === null) return;
    const isAtEnd = current.scrollTop + current.clientHeight >= end.current - NEAR_PX;
    if (isAtEnd) current.scrollTop = current.scrollHeight;
    end.current = current.scrollHeight;
  }, [now]);
  return box;
}
