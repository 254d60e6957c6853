package msgpack

import (
	"errors"
	"io"
)

// First bytes of values, from the MessagePack specification. The codes for wider numbers and lengths
// follow those named here.
const (
	codeNil      = 0xc0
	codeFalse    = 0xc2
	codeTrue     = 0xc3
	codeExt8     = 0xc7
	codeFloat32  = 0xca
	codeFloat64  = 0xcb
	codeUint8    = 0xcc
	codeUint32   = 0xce
	codeInt8     = 0xd0
	codeInt64    = 0xd3
	codeFixExt1  = 0xd4
	codeFixExt16 = 0xd8
	codeMinus32  = 0xe0
)

// container has the first bytes of a kind of value with a length. Lengths below fixed are added to
// short. The codes for lengths of 32 bits follow those for 16.
type container struct {
	short, wide8, wide16 byte
	fixed                int
}

var (
	mapCodes    = container{short: 0x80, fixed: 16, wide16: 0xde}
	listCodes   = container{short: 0x90, fixed: 16, wide16: 0xdc}
	stringCodes = container{short: 0xa0, fixed: 32, wide8: 0xd9, wide16: 0xda}
	bytesCodes  = container{wide8: 0xc4, wide16: 0xc5}
	extCodes    = container{wide8: codeExt8, wide16: codeExt8 + 1}
)

// head says what follows a first byte.
type head struct {
	kind   *container // nil for a value without a length
	length uint8      // the length if width is 0; without a kind, the number of bytes that follow
	width  uint8      // of the length in bytes
	valid  bool
}

var heads = func() (all [256]head) {
	for code := range all {
		all[code].valid = code != codeNil+1
	}
	for _, c := range []*container{&mapCodes, &listCodes, &stringCodes, &bytesCodes, &extCodes} {
		for n := range byte(c.fixed) {
			all[c.short+n] = head{c, n, 0, true}
		}
		if c.wide8 != 0 {
			all[c.wide8] = head{c, 0, 1, true}
		}
		all[c.wide16], all[c.wide16+1] = head{c, 0, 2, true}, head{c, 0, 4, true}
	}
	for i := range 4 {
		all[codeUint8+i].length, all[codeInt8+i].length = 1<<i, 1<<i
	}
	for i := range 5 {
		all[codeFixExt1+i].length = 1<<i + 1
	}
	all[codeFloat32].length, all[codeFloat64].length = 4, 8
	return all
}()

// number returns the value of big-endian bytes.
func number(b []byte) (n uint64) {
	for _, digit := range b {
		n = n<<8 | uint64(digit)
	}
	return n
}

// Len returns the size of the first value in data, or io.ErrUnexpectedEOF if data ends before it.
func Len(data []byte) (int, error) {
	at := 0
	for values := 1; values > 0; values-- {
		if at >= len(data) || at+int(heads[data[at]].width) >= len(data) {
			return 0, io.ErrUnexpectedEOF
		}
		h := &heads[data[at]]
		n := int(h.length) + int(number(data[at+1:][:h.width]))
		switch at += 1 + int(h.width); {
		case !h.valid:
			return 0, errors.New("msgpack: invalid first byte of a value")
		case h.kind == &mapCodes:
			values += 2 * n
		case h.kind == &listCodes:
			values += n
		case h.kind == &extCodes:
			at += n + 1
		default:
			at += n
		}
	}
	if at > len(data) {
		return 0, io.ErrUnexpectedEOF
	}
	return at, nil
}
