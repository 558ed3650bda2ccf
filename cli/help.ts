const GROUPS = [
  {
    title: 'For users of notebooks and GPUs',
    commands:
      'login logout cp kernelspec extension status kernels explain logs output sleep fork forward shell run jobs cancel release secret',
    example: 'nbos logs train.ipynb --follow',
  },
  {
    title: 'For operators',
    commands:
      'up install uninstall gateway agent invite keys image doctor hosts migrate recover token users quota usage closed backup restore gc fault',
    example: 'nbos up --policy fair',
  },
  {
    title: 'For researchers and planners',
    commands: 'demo trace simulate compare plan experiment report view policy step replay fidelity',
    example: 'nbos compare --trace results/day --policies culling,notebookos',
  },
];

/**
 * Groups the commands in yargs's top-level help by audience (users, operators, researchers).
 * Commands that are not in GROUPS are listed last.
 */
export function groupedHelp(help: string): string {
  return help.replace(/^\S.*\n( {2}nbos .*\n(?: .*\n)*)/m, (_, list: string) => {
    const entries = new Map(
      list.split(/^(?= {2}nbos )/m).map((text) => [text.trim().split(/\s+/)[1], text]),
    );
    const sections = GROUPS.map(({ title, commands, example }) => {
      const names = commands.split(' ');
      const own = names.map((name) => entries.get(name) ?? '').join('');
      for (const name of names) entries.delete(name);
      return `${title}:\n${own}  Example: ${example}\n\n`;
    });
    return `${sections.join('')}For everybody:\n${[...entries.values()].join('')}  Example: nbos config --all\n`;
  });
}
