package state

import "unsafe"

// uuidForm has an x for each digit of a UUID.
const uuidForm = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"

// appendCompact appends a form of a key that sorts like the key, and in which a UUID at the beginning takes
// 17 bytes. Most of the memory of a packed table's indexes would otherwise go to UUIDs.
//
// The form begins with the 16 bytes of the nearest UUID. One byte then says on which side of that UUID the
// key lies, and after how many characters it departs from the form of a UUID: the sooner, the farther
// away. The rest of the key follows.
func appendCompact(b []byte, key string) []byte {
	var out [17]byte
	if isUUID(&out, key) {
		return append(append(b, out[:]...), key[len(uuidForm):]...)
	}
	out = [17]byte{}
	digits, at := 0, 0
	add := func(value byte) {
		out[digits/2] |= value << (4 - digits%2*4)
		digits++
	}
	for ; at < min(len(key), len(uuidForm)); at++ {
		if value := digitValues[key[at]]; uuidForm[at] == 'x' && value > 0 {
			add(value - 1)
		} else if uuidForm[at] != '-' || key[at] != '-' {
			break
		}
	}
	out[16] = byte(at)
	// The lowest character of the form is '-' or '0'.
	if at < min(len(key), len(uuidForm)) && key[at] > min(uuidForm[at], '0'-1) {
		if uuidForm[at] == 'x' && key[at] < 'a' {
			add(9)
		}
		for digits < 32 {
			add(0xf)
		}
		out[16] = byte(2*len(uuidForm) - at)
	}
	return append(append(b, out[:]...), key[at:]...)
}

// isUUID reports whether a key begins with a whole UUID, as nearly all do. If so, it has set out.
func isUUID(out *[17]byte, key string) bool {
	if len(key) < len(uuidForm) || key[8] != '-' || key[13] != '-' || key[18] != '-' || key[23] != '-' {
		return false
	}
	all := byte(0)
	for i, at := range [...]uint8{0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34} {
		high, low := digitValues[key[at]]-1, digitValues[key[at+1]]-1
		out[i], all = high<<4|low, all|high|low
	}
	out[16] = byte(len(uuidForm))
	return all <= 0xf
}

// digitValues has one more than the value of each lower-case hexadecimal digit.
var digitValues = [256]byte{'0': 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 'a': 11, 12, 13, 14, 15, 16}

// keyBuffer has room for nearly every key. As a local variable it saves an allocation.
type keyBuffer [160]byte

// asString returns b as a string without a copy. b must not change while the string is in use.
// Trees keep none of the strings that they get.
func asString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// stored returns an id or a key as the table's trees have it.
func (t *table) stored(components []string) string {
	var buffer keyBuffer
	return string(t.appendStored(buffer[:0], components))
}

func (t *table) appendStored(b []byte, components []string) []byte {
	if len(components) == 1 && t.packs {
		return appendCompact(b, components[0])
	}
	joined := make([]byte, 0, 128)
	for _, c := range components {
		joined = append(append(joined, c...), 0)
	}
	if joined = joined[:max(0, len(joined)-1)]; t.packs {
		return appendCompact(b, asString(joined))
	}
	return append(b, joined...)
}
