/**
 * The extension's CSS, inlined so that the extension is one file. Colours come from Jupyter's
 * theme.
 */
export const EXTENSION_CSS = `
.jp-Toolbar > .jp-Toolbar-item.nbos-Indicator {
  flex: 1000 1 0;
  justify-content: flex-end;
  align-items: center;
  min-width: 40px;
}
.nbos-Indicator:not(.lm-mod-hidden) ~ .jp-KernelName .jp-ToolbarButtonComponent-label {
  max-width: 7.5em;
  overflow: hidden;
  text-overflow: ellipsis;
}
.nbos-Indicator button {
  position: relative;
  display: flex;
  /* Parts that do not fit wrap into a line that is not seen. */
  flex-wrap: wrap;
  justify-content: flex-end;
  overflow: hidden;
  height: 24px;
  padding: 0 20px 0 4px;
  border: 0;
  border-radius: var(--jp-border-radius);
  background: none;
  color: var(--jp-ui-font-color1);
  font: var(--jp-ui-font-size1) / 24px var(--jp-ui-font-family);
  font-variant-numeric: tabular-nums;
  white-space: nowrap;
  cursor: pointer;
}
/* A span that is replaced between mousedown and mouseup would swallow the click. */
.nbos-Indicator span { overflow: hidden; text-overflow: ellipsis; pointer-events: none; }
/* A pin's reason is shortened before it is hidden. */
.nbos-Indicator .nbos-Reason { flex: 1 1 4em; max-width: max-content; }
.nbos-Indicator button:hover { background: var(--jp-layout-color2); }
.nbos-Indicator span:first-child::before {
  content: '';
  display: inline-block;
  box-sizing: border-box;
  width: 10px;
  height: 10px;
  margin-right: 6px;
  border: 5px solid;
  border-radius: 50%;
}
.nbos-Indicator [data-tone='holds'] span:first-child::before { color: var(--jp-success-color1); }
.nbos-Indicator [data-tone='waits'] span:first-child::before { color: var(--jp-warn-color1); }
.nbos-Indicator [data-tone='none'] span:first-child::before { border-width: 1.5px; }
.nbos-Indicator button::after {
  content: '';
  position: absolute;
  top: 11px;
  right: 6px;
  border: 4px solid transparent;
  border-top-color: var(--jp-ui-font-color2);
}
.nbos-Indicator span + span { color: var(--jp-ui-font-color2); }
.nbos-Indicator span + span::before { content: '·'; margin: 0 6px; }
#nbos-jobs {
  min-width: 320px;
  padding: 0 10px;
  overflow: auto;
  overflow-wrap: anywhere;
  background: var(--jp-layout-color1);
  color: var(--jp-ui-font-color1);
  font-size: var(--jp-ui-font-size1);
}
#nbos-jobs :is(article, p) { padding: 10px 0; border-bottom: 1px solid var(--jp-border-color2); }
#nbos-jobs small { display: block; margin: 3px 0; color: var(--jp-ui-font-color2); }
#nbos-jobs button {
  padding: 3px 10px;
  border: 0;
  background: var(--jp-layout-color2);
  color: inherit;
}
#nbos-jobs pre { max-height: 24em; margin-top: 6px; overflow: auto; white-space: pre-wrap; }
.nbos-Row { display: flex; gap: 24px; align-items: center; justify-content: space-between; }
p.nbos-Row { margin-top: 10px; }
.nbos-Row button.jp-mod-styled { background: var(--jp-layout-color2); color: inherit; }
.nbos-Row a { color: var(--jp-content-link-color); text-decoration: underline; }
p.nbos-Row:has(+ .nbos-Reach) { margin-bottom: 0; }
.nbos-Reach { max-width: 36em; margin: 2px 0 16px; color: var(--jp-ui-font-color2); }
.nbos-Reach[data-reach=network] { color: var(--jp-error-color1); }
#nbos-apps { display: flex; flex: none; margin-left: auto; }
#nbos-apps button {
  padding: 0 12px;
  border: 0;
  background: none;
  color: var(--jp-ui-font-color1);
  font: var(--jp-ui-font-size1) var(--jp-ui-font-family);
  cursor: pointer;
}
#nbos-apps button:hover { background: var(--jp-layout-color2); }
.nbos-AppLink { display: block; width: fit-content; margin-bottom: 4px; }
.nbos-Missing { padding: 6px 10px; border-left: 3px solid var(--jp-warn-color1); }
.nbos-Menu { max-width: 460px; }
.nbos-Menu .nbos-Text.lm-mod-disabled { color: var(--jp-ui-font-color2); }
.nbos-Menu .nbos-Text .lm-Menu-itemLabel {
  padding-block: 3px;
  line-height: 18px;
  white-space: normal;
  overflow-wrap: anywhere;
}
.nbos-Banner {
  position: fixed;
  inset: auto 0 0;
  z-index: 20000;
  padding: 8px 16px;
  background: var(--jp-warn-color3);
  color: #000;
  font: var(--jp-ui-font-size2) var(--jp-ui-font-family);
}
.nbos-Banner a {
  color: inherit;
  text-decoration: underline;
}
`;
