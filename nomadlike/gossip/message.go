package gossip

import (
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"io"
	"net"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// memberlist trusts whoever has the key, and panics on impossible lengths and counts. Every host has
// the key. So this file checks a copy of each message before memberlist gets it.

// The types of memberlist's messages that have such values. The type is the first byte.
const (
	aliveType      = 4
	stateType      = 6
	compoundType   = 7
	userType       = 8
	compressedType = 9
	encryptedType  = 10
	checksumType   = 12
)

// The largest sizes of messages after decompression.
const (
	maxPacketBytes = 64 << 10
	maxStreamBytes = 20 << 20
)

// decrypt returns the content of a message, or nil. It accepts only version 1, which agents send. The
// version is not authenticated, and with 0 even a replay without the key makes memberlist panic.
func decrypt(keys [][]byte, message, header []byte) []byte {
	sealed, ok := bytes.CutPrefix(message, []byte{1})
	for i := 0; ok && i < len(keys); i++ {
		block, _ := aes.NewCipher(keys[i]) // the keyring has checked the size
		gcm, _ := cipher.NewGCMWithRandomNonce(block)
		if plain, err := gcm.Open(nil, nil, sealed, header); err == nil {
			return plain
		}
	}
	return nil
}

var wireFormat codec.MsgpackHandle

// compressedMessage is a message of compressedType.
type compressedMessage struct {
	Algo uint8
	Buf  []byte
}

// decompress returns a message without its compression, or nil.
func decompress(message []byte, limit int) []byte {
	body, packed := bytes.CutPrefix(message, []byte{compressedType})
	if !packed {
		return message
	}
	var c compressedMessage
	if codec.NewDecoderBytes(body, &wireFormat).Decode(&c) != nil {
		return nil
	}
	plain, err := io.ReadAll(io.LimitReader(lzw.NewReader(bytes.NewReader(c.Buf), lzw.LSB, 8), int64(limit)+1))
	if err != nil || len(plain) > limit {
		return nil
	}
	return plain
}

// validPacket reports whether memberlist can handle the content of a datagram.
func validPacket(plain []byte) bool {
	return validPart(decompress(withoutChecksum(plain), maxPacketBytes), 2)
}

func withoutChecksum(plain []byte) []byte {
	if len(plain) >= 5 && plain[0] == checksumType {
		return plain[5:]
	}
	return plain
}

// validPart checks a message in which compound messages may be nested depth times.
func validPart(message []byte, depth int) bool {
	switch {
	case len(message) < 2 || message[0] == compressedType:
		return false
	case message[0] == aliveType:
		return validNode(bytes.NewReader(message[1:]))
	case message[0] != compoundType:
		return true
	}
	end := 2 + 2*int(message[1]) // the number of parts, their lengths, then the parts
	if depth == 0 || end > len(message) {
		return false
	}
	for lengths, rest := message[2:end], message[end:]; len(lengths) > 0; lengths = lengths[2:] {
		n := int(binary.BigEndian.Uint16(lengths))
		if n > len(rest) || !validPart(rest[:n], depth-1) {
			return false
		}
		rest = rest[n:]
	}
	return true
}

// validStream reports whether memberlist can handle the content of a TCP connection.
func validStream(plain []byte) bool {
	if plain = decompress(plain, maxStreamBytes); len(plain) == 0 {
		return false
	}
	if plain[0] != stateType && plain[0] != userType {
		return true
	}
	var header struct{ Nodes, UserStateLen, UserMsgLen int }
	r := bytes.NewReader(plain[1:])
	ok := decodeMap(r, &header)
	for i := 0; ok && i < header.Nodes; i++ {
		ok = validNode(r)
	}
	return ok && min(header.Nodes, header.UserStateLen, header.UserMsgLen) >= 0 &&
		max(header.UserStateLen, header.UserMsgLen) <= r.Len()
}

func validNode(r *bytes.Reader) bool {
	var n struct{ Addr, Meta, Vsn []byte }
	return decodeMap(r, &n) && net.IP(n.Addr).To16() != nil && len(n.Meta) <= memberlist.MetaMaxSize && len(n.Vsn) == 6
}

// decodeMap decodes some fields of a struct. It refuses the encoding as an array, whose elements
// memberlist would take for other fields.
func decodeMap(r *bytes.Reader, v any) bool {
	const smallMap = 0x80
	first, _ := r.ReadByte()
	return first&0xf0 == smallMap && r.UnreadByte() == nil && codec.NewDecoder(r, &wireFormat).Decode(v) == nil
}
