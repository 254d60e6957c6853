package inspect

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
)

// Damage returns how a raw disk or an ISO image contradicts what it says of itself, or "". The result
// completes "the file ...". Random bytes and plain text contradict nothing.
func Damage(head []byte, size int64) string {
	if least := LeastSize(head); size < least {
		return fmt.Sprintf("is truncated: it has %d bytes, but its partition table or file system needs %d", size,
			least)
	}
	if !isUnfamiliar(head) {
		return ""
	}
	media := http.DetectContentType(bytes.TrimPrefix(head, []byte("\ufeff")))
	if strings.HasPrefix(media, "text/html") || strings.HasPrefix(media, "text/xml") {
		return "is a web page or the error message of a server, not a disk image"
	}
	if name := nearSignature(head); name != "" {
		return "is damaged: it has the signature of " + name + " with one wrong byte"
	}
	return ""
}

// isUnfamiliar reports whether nothing at the beginning of a file is known.
func isUnfamiliar(head []byte) bool {
	return Format(head) == Raw && !HasLayout(head) && !isKernel(head) && Compression(head) == "" && Archive(head) == ""
}

// longSignatures do not occur by chance, even with one wrong byte.
var longSignatures = []signature{{0, "\xfd7zXZ\x00", XZ}, {0, "BZh91AY&SY", Bzip2}, {0, "vhdxfile", VHDX},
	{0, "QFI\xfb\x00\x00\x00\x02", QCOW2}, {0, "QFI\xfb\x00\x00\x00\x03", QCOW2}}

// shortSignatures do occur by chance with one wrong byte, so these files must also unpack.
var shortSignatures = []signature{{0, "\x1f\x8b\x08", Gzip}, {0, "\x28\xb5\x2f\xfd", Zstd}}

// nearSignature returns the format that a file has after one byte of its signature is corrected, or "".
func nearSignature(head []byte) string {
	for _, s := range longSignatures {
		if withSignature(head, s.text) != nil {
			return s.name
		}
	}
	for _, s := range shortSignatures {
		corrected := withSignature(head, s.text)
		if corrected != nil && len(beginning(s.name, corrected)) >= sector {
			return s.name
		}
	}
	return ""
}

// withSignature returns head with the signature at its start, or nil unless that changes exactly one byte.
func withSignature(head []byte, signature string) io.Reader {
	if len(head) < len(signature) {
		return nil
	}
	wrong := 0
	for i := range len(signature) {
		if head[i] != signature[i] {
			wrong++
		}
	}
	if wrong != 1 {
		return nil
	}
	return io.MultiReader(strings.NewReader(signature), bytes.NewReader(head[len(signature):]))
}

// signedSuffixes has the endings of file names whose formats begin with a signature.
var signedSuffixes = map[string]string{".gz": Gzip, ".tgz": Gzip, ".xz": XZ, ".bz2": Bzip2, ".zst": Zstd, ".zip": Zip,
	".ova": "OVA", ".qcow2": QCOW2, ".vdi": VDI, ".vhdx": VHDX}

// Misnamed returns how a file contradicts its name, or "". The result completes "the file ...". Data
// that is recognized counts for more than its name, because browsers unpack files without renaming them.
func Misnamed(fileName string, head []byte) string {
	named := signedSuffixes[strings.ToLower(path.Ext(fileName))]
	if named == "" || !isUnfamiliar(head) {
		return ""
	}
	return "is damaged: its name says " + named + ", but it does not begin like such a file"
}
