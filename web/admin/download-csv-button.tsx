/** A button that saves `text` as a CSV file. */
export function DownloadCsvButton({ name, text }: { name: string; text: string }) {
  const save = (): void => {
    const href = URL.createObjectURL(new Blob([text, '\n'], { type: 'text/csv' }));
    Object.assign(document.createElement('a'), { href, download: name }).click();
    URL.revokeObjectURL(href);
  };
  return (
    <button type="button" onClick={save}>
      Download CSV
    </button>
  );
}
