package gossip

import (
	"bufio"
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// This file has the messages of memberlist and Serf that a Crowd reads and writes. Both libraries keep
// their own types private. The names of the fields are part of the protocol.

// Further types of memberlist's messages.
const (
	pingType     = 0
	indirectType = 1
	ackType      = 2
	suspectType  = 3
	deadType     = 5
)

// serfTags precedes the tags in the metadata of a member.
const serfTags = 255

// probe has the fields of probes, their answers, suspicions and reports of dead members.
type probe struct {
	SeqNo       uint32
	Node        string `codec:",omitempty"`
	Incarnation uint32 `codec:",omitempty"`
	Target      []byte `codec:",omitempty"`
	Port        uint16 `codec:",omitempty"`
	SourceAddr  []byte `codec:",omitempty"`
	SourcePort  uint16 `codec:",omitempty"`
}

type aliveMessage struct {
	Incarnation uint32
	Node        string
	Addr        []byte
	Port        uint16
	Meta, Vsn   []byte
}

type nodeState struct {
	Name        string
	Addr        []byte
	Port        uint16
	Meta, Vsn   []byte
	Incarnation uint32
	State       memberlist.NodeStateType
}

type stateHeader struct{ Nodes, UserStateLen int }

// serfMembers is the part of Serf's state that is about members.
type serfMembers struct {
	LTime        uint64
	StatusLTimes map[string]uint64
	LeftMembers  []string
}

// memberState is what two members exchange.
type memberState struct {
	nodes []nodeState
	serf  serfMembers
}

// includes reports whether s shows that its sender has merged the state o.
func (s *memberState) includes(o *memberState) bool {
	known := make(map[string]*nodeState, len(s.nodes))
	for i := range s.nodes {
		known[s.nodes[i].Name] = &s.nodes[i]
	}
	return !slices.ContainsFunc(o.nodes, func(n nodeState) bool {
		k := known[n.Name]
		if k == nil {
			return n.State != memberlist.StateLeft
		}
		return k.State != n.State || k.Port != n.Port || s.serf.StatusLTimes[n.Name] < o.serf.StatusLTimes[n.Name]
	})
}

// encode returns the state as a compressed message.
func (s *memberState) encode() []byte {
	user := encode(serfState, &s.serf)
	plain := bytes.NewBuffer(encode(stateType, &stateHeader{len(s.nodes), len(user)}))
	e := codec.NewEncoder(plain, &wireFormat)
	for i := range s.nodes {
		e.MustEncode(&s.nodes[i])
	}
	plain.Write(user)
	var packed bytes.Buffer
	w := lzw.NewWriter(&packed, lzw.LSB, 8)
	_, _ = plain.WriteTo(w) // cannot fail: packed is in memory
	_ = w.Close()
	return encode(compressedType, &compressedMessage{Buf: packed.Bytes()})
}

func readState(kind byte, r *bufio.Reader) (*memberState, error) {
	if kind != stateType {
		return nil, fmt.Errorf("gossip: unexpected message of type %d (want a state)", kind)
	}
	var header stateHeader
	s, d := &memberState{}, codec.NewDecoder(r, &wireFormat)
	err := d.Decode(&header)
	for i := 0; err == nil && i < header.Nodes; i++ {
		s.nodes = append(s.nodes, nodeState{})
		err = d.Decode(&s.nodes[i])
	}
	if err != nil || header.UserStateLen == 0 {
		return s, err
	}
	if _, err := r.ReadByte(); err != nil {
		return nil, err
	}
	return s, decode(r, &s.serf)
}

func encode(kind byte, v any) []byte {
	b := bytes.NewBuffer([]byte{kind})
	codec.NewEncoder(b, &wireFormat).MustEncode(v)
	return b.Bytes()
}

func decode(r io.Reader, v any) error { return codec.NewDecoder(r, &wireFormat).Decode(v) }

func decodeBytes(b []byte, v any) error { return codec.NewDecoderBytes(b, &wireFormat).Decode(v) }

// encryptionOverhead is the size of the version, the nonce and the tag.
const encryptionOverhead = 1 + 12 + 16

// encrypt is the reverse of decrypt. Without keys it returns the message.
func encrypt(keys [][]byte, message, header []byte) []byte {
	if keys == nil {
		return message
	}
	block, _ := aes.NewCipher(keys[0]) // the keyring has checked the size
	gcm, _ := cipher.NewGCMWithRandomNonce(block)
	return gcm.Seal([]byte{1}, nil, message, header)
}

// openPacket returns the messages in a datagram, or none if it is invalid.
func openPacket(keys [][]byte, packet []byte) [][]byte {
	if keys != nil {
		packet = decrypt(keys, packet, nil)
	}
	if !validPacket(packet) {
		return nil
	}
	return split(decompress(withoutChecksum(packet), maxPacketBytes))
}

// split returns the parts of a message that validPart has accepted.
func split(message []byte) (parts [][]byte) {
	if message[0] != compoundType {
		return [][]byte{message}
	}
	end := 2 + 2*int(message[1])
	for lengths, rest := message[2:end], message[end:]; len(lengths) > 0; lengths = lengths[2:] {
		n := binary.BigEndian.Uint16(lengths)
		parts, rest = append(parts, split(rest[:n])...), rest[n:]
	}
	return parts
}

func writeStream(keys [][]byte, conn net.Conn, message []byte) error {
	if keys != nil {
		header := binary.BigEndian.AppendUint32([]byte{encryptedType}, uint32(len(message)+encryptionOverhead))
		message = slices.Concat(header, encrypt(keys, message, header))
	}
	_, err := conn.Write(message)
	return err
}

// openStream returns the type and the content of the message in a TCP connection. ring may be nil.
func openStream(ring *memberlist.Keyring, conn net.Conn) (kind byte, content *bufio.Reader, err error) {
	content = bufio.NewReader(io.LimitReader(conn, maxStreamBytes))
	if ring != nil {
		header, body, err := readEncrypted(conn)
		if err != nil {
			return 0, nil, err
		}
		content.Reset(bytes.NewReader(decrypt(ring.GetKeys(), body, header)))
	}
	if kind, err = content.ReadByte(); err != nil || kind != compressedType {
		return kind, content, err
	}
	var c compressedMessage
	if err := decode(content, &c); err != nil {
		return 0, nil, err
	}
	content.Reset(io.LimitReader(lzw.NewReader(bytes.NewReader(c.Buf), lzw.LSB, 8), maxStreamBytes))
	kind, err = content.ReadByte()
	return kind, content, err
}
