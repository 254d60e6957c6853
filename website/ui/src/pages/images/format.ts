// Guesses the format of a disk. The servers inspect the data, and refuse a wrong guess.

export const formats = ["qcow2", "raw", "iso", "vmdk", "vhd", "vhdx", "vdi"];

const signatures: [format: string, offset: number, bytes: string][] = [
  ["qcow2", 0, "QFI\xfb"],
  ["vmdk", 0, "KDMV"],
  ["vhdx", 0, "vhdxfile"],
  ["vhd", 0, "conectix"],
  ["vdi", 0x40, "\x7f\x10\xda\xbe"],
  ["gzip", 0, "\x1f\x8b\x08"],
  ["xz", 0, "\xfd7zXZ\0"],
  ["bzip2", 0, "BZh"],
  ["zstd", 0, "\x28\xb5\x2f\xfd"],
  ["zip", 0, "PK\x03\x04"],
  ["tar", 257, "ustar"],
  ["iso", 0x8001, "CD001"],
];

const headSize = 0x8010;

export const formatOfName = (name: string) => formats.find((format) => name.toLowerCase().endsWith(`.${format}`));

/** Returns one of formats, or the name of the program that has packed the file. */
export async function formatOf(file: File): Promise<string> {
  const head = new Uint8Array(await file.slice(0, headSize).arrayBuffer());
  const found = signatures.find(([, offset, bytes]) =>
    [...bytes].every((c, i) => head[offset + i] === c.charCodeAt(0)),
  );
  return found?.[0] ?? formatOfName(file.name) ?? "raw";
}
