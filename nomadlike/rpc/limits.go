package rpc

import (
	"bufio"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// limits bounds the memory for one frame. Its length alone does not: one byte in a list decodes to a
// struct of hundreds of bytes.
type limits struct {
	bytes  uint64
	values bool // apply maxValues and maxElements
}

const (
	maxValues   = 1 << 18 // in a frame
	maxElements = 1 << 15 // in one list or map
)

var (
	fromServer    = limits{bytes: maxFrame}
	clientRequest = limits{bytes: 4<<20 + 4<<10, values: true} // a chunk of a backup, and its header
	clientReply   = limits{bytes: maxFrame, values: true}
)

func requestLimits(caller Identity) limits {
	if caller.Server {
		return fromServer
	}
	return clientRequest
}

func (p *Pool) replyLimits() limits {
	if p.anyAgent {
		return clientReply
	}
	return fromServer
}

func (l limits) readBytes(r *bufio.Reader) ([]byte, error) {
	b, err := readBytes(r, l.bytes, false)
	if err == nil && l.values && !fewValues(b) {
		return nil, structs.Errorf(structs.KindTooLarge,
			"rpc: too many values in a frame (want at most %d, and %d in a list)", maxValues, maxElements)
	}
	return b, err
}

func (l limits) readFrame(r *bufio.Reader, v any) error {
	b, err := l.readBytes(r)
	if err != nil {
		return err
	}
	return structs.Decode(b, v)
}

// fewValues reports whether the lists and maps in MessagePack data are within the limits. It leaves
// other defects to the decoder.
func fewValues(b []byte) bool {
	for total := uint64(0); len(b) > 0; {
		size, elements := measure(b)
		if total += elements; elements > maxElements || total > maxValues {
			return false
		}
		b = b[min(size, uint64(len(b))):]
	}
	return true
}

// measure returns the size of the first MessagePack value in b without its elements, and the number
// of those. Keys count as elements.
func measure(b []byte) (size, elements uint64) {
	length := func(width uint64) (n uint64) {
		for _, c := range b[1:min(1+int(width), len(b))] {
			n = n<<8 | uint64(c)
		}
		return n
	}
	sized := func(width uint64) uint64 { return 1 + width + length(width) }
	switch c := uint64(b[0]); {
	case c <= 0x7f || c >= 0xe0: // fixint
		return 1, 0
	case c <= 0x8f: // fixmap
		return 1, 2 * (c - 0x80)
	case c <= 0x9f: // fixarray
		return 1, c - 0x90
	case c <= 0xbf: // fixstr
		return 1 + c - 0xa0, 0
	case c <= 0xc3: // nil, bool
		return 1, 0
	case c <= 0xc6: // bin
		return sized(1 << (c - 0xc4)), 0
	case c <= 0xc9: // ext
		return 1 + sized(1<<(c-0xc7)), 0
	case c <= 0xd3: // float, uint, int
		return 1 + 1<<(c%4), 0
	case c <= 0xd8: // fixext
		return 2 + 1<<(c-0xd4), 0
	case c <= 0xdb: // str
		return sized(1 << (c - 0xd9)), 0
	case c <= 0xdd: // array
		return 1 + 2<<(c%2), length(2 << (c % 2))
	default: // map
		return 1 + 2<<(c%2), 2 * length(2<<(c%2))
	}
}
