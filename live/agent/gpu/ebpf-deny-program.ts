/** eBPF opcodes. */
const LOAD_WORD = 0x61;
const AND = 0x57;
const SKIP_UNLESS_EQUAL = 0x55;
const SET = 0xb7;
const RETURN = 0x95;

const CHARACTER_DEVICE = 2;
const HEADER_BYTES = 64;

/**
 * An object file with one eBPF program of the type BPF_PROG_TYPE_CGROUP_DEVICE, which denies one
 * character device and allows all others. It is assembled here so that hosts need no compiler.
 */
export function buildDenyProgram(name: string, major: number, minor: number): Buffer {
  // Register 1 points to three words: access and type of device, major, minor.
  const code = [
    instruction(SET, { to: 0, value: 1 }),
    instruction(LOAD_WORD, { to: 2, from: 1, offset: 0 }),
    instruction(AND, { to: 2, value: 0xffff }),
    instruction(SKIP_UNLESS_EQUAL, { to: 2, value: CHARACTER_DEVICE, offset: 5 }),
    instruction(LOAD_WORD, { to: 2, from: 1, offset: 4 }),
    instruction(SKIP_UNLESS_EQUAL, { to: 2, value: major, offset: 3 }),
    instruction(LOAD_WORD, { to: 2, from: 1, offset: 8 }),
    instruction(SKIP_UNLESS_EQUAL, { to: 2, value: minor, offset: 1 }),
    instruction(SET, { to: 0, value: 0 }),
    instruction(RETURN, {}),
  ];
  return objectFile(name, Buffer.concat(code));
}

function instruction(operation: number, { to = 0, from = 0, offset = 0, value = 0 }): Buffer {
  return packed([1, 1, 2, 4], [operation, to | (from << 4), offset, value]);
}

/** The smallest ELF file that libbpf loads. elf(5) explains the structures and their numbers. */
function objectFile(name: string, code: Buffer): Buffer {
  const names = Buffer.from(`\0cgroup/dev\0.symtab\0.strtab\0${name}\0`);
  // Elf64_Sym: a global function that fills section 1. Symbol 0 and section 0 are always empty.
  const symbol = packed([4, 1, 1, 2, 8, 8], [names.indexOf(name), 0x12, 0, 1, 0, code.length]);
  const symbols = Buffer.concat([Buffer.alloc(symbol.length), symbol]);
  const codeAt = 5 * HEADER_BYTES;
  const symbolsAt = codeAt + code.length;
  const namesAt = symbolsAt + symbols.length;
  // Elf64_Shdr: name, type, flags, address, offset, size, link, info, alignment, size of an entry.
  const sections = [
    [],
    [names.indexOf('cgroup/dev'), 1, 6, 0, codeAt, code.length, 0, 0, 8, 0],
    [names.indexOf('.symtab'), 2, 0, 0, symbolsAt, symbols.length, 3, 1, 8, symbol.length],
    [names.indexOf('.strtab'), 3, 0, 0, namesAt, names.length, 0, 0, 1, 0],
  ].map((fields) => packed([4, 4, 8, 8, 8, 8, 4, 4, 8, 8], fields));
  // Elf64_Ehdr: 64 bits, little-endian, relocatable, for machine 247 (eBPF), names in section 3.
  const magic = Buffer.from('\x7fELF\x02\x01\x01'.padEnd(16, '\0'));
  const header = packed(
    [2, 2, 4, 8, 8, 8, 4, 2, 2, 2, 2, 2, 2],
    [1, 247, 1, 0, 0, HEADER_BYTES, 0, HEADER_BYTES, 0, 0, HEADER_BYTES, sections.length, 3],
  );
  return Buffer.concat([magic, header, ...sections, code, symbols, names]);
}

/** Little-endian numbers, each of its width in bytes. */
function packed(widths: readonly number[], values: readonly number[]): Buffer {
  const fields = widths.map((width, at) => {
    const field = Buffer.alloc(8);
    field.writeUInt32LE(values[at] ?? 0);
    return field.subarray(0, width);
  });
  return Buffer.concat(fields);
}
