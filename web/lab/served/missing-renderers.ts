import type { LabModules } from '../jupyterlab-types.ts';

/** Types whose text form is no substitute, with the packages that bring their extensions. */
const PACKAGES: Readonly<Record<string, string>> = {
  'application/vnd.plotly.v1+json': 'plotly',
  'application/vnd.jupyter.widget-view+json': 'jupyterlab_widgets',
  'application/vnd.bokehjs_exec.v0+json': 'jupyter_bokeh',
  'application/vnd.holoviews_exec.v0+json': 'pyviz_comms',
  'application/geo+json': 'jupyterlab-geojson',
};
/** After every real renderer. */
const LAST_RANK = 1_000;

function noteOn(type: string): string {
  const name = PACKAGES[type];
  const extension = name ? `of the package ${name}` : `for ${type}`;
  return `This output cannot be drawn: JupyterLab lacks the extension ${extension}. Ask the operator to install it, because extensions that you install yourself are not loaded.`;
}

/** JupyterLab leaves an output blank if it has no renderer for it. This shows a note instead. */
export function explainMissingRenderers({ RenderMimeRegistry, Widget }: LabModules): void {
  const createRenderer = ({ mimeType }: { mimeType: string }) => {
    const widget = new Widget();
    widget.addClass('nbos-Missing');
    widget.node.textContent = noteOn(mimeType);
    return Object.assign(widget, { renderModel: async () => {} });
  };
  // Each notebook has a registry of its own, and none has a hook for unknown types.
  const { prototype } = RenderMimeRegistry;
  const preferred = prototype.preferredMimeType;
  prototype.preferredMimeType = function (bundle, safe) {
    const found = preferred.call(this, bundle, safe);
    if (found !== undefined && found !== 'text/plain') return found;
    const lacksRenderer = (type: string): boolean =>
      (this.getFactory(type)?.createRenderer ?? createRenderer) === createRenderer;
    const type = Object.keys(bundle).find(
      (each) => lacksRenderer(each) && (found === undefined || Object.hasOwn(PACKAGES, each)),
    );
    if (type !== undefined)
      this.addFactory({ safe: true, mimeTypes: [type], createRenderer }, LAST_RANK);
    return type ?? found;
  };
}
