/** The `language_info` of a kernel or a notebook, as far as the kernelspec's language tells. */
export function languageInfoOf(language: string): object {
  if (language !== 'python')
    return { file_extension: '.txt', mimetype: 'text/plain', name: language, version: '' };
  return {
    codemirror_mode: { name: 'ipython', version: 3 },
    file_extension: '.py',
    mimetype: 'text/x-python',
    name: language,
    nbconvert_exporter: 'python',
    pygments_lexer: 'ipython3',
    version: '3',
  };
}
