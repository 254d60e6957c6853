package confine

import (
	"encoding/binary"
	"io"
	"syscall"
)

// serveFile answers the reads of one NBD client until it sends anything else. It speaks the protocol's
// "oldstyle" form, which has no negotiation, so the client can only name ranges of the file.
func serveFile(socket io.ReadWriter, file io.ReaderAt, size int64) {
	const (
		greetingMagic, requestMagic, replyMagic = 0x00420281861253, 0x25609513, 0x67446698
		readOnly                                = 1<<0 | 1<<1
		commandRead                             = 0
		longestRead                             = 32 << 20
		sector                                  = 512
	)
	order := binary.BigEndian
	greeting := order.AppendUint64([]byte("NBDMAGIC"), greetingMagic)
	greeting = order.AppendUint64(greeting, uint64((size+sector-1)/sector*sector)) // as QEMU rounds a file
	_, err := socket.Write(append(order.AppendUint32(greeting, readOnly), make([]byte, 124)...))
	var reply []byte
	for err == nil {
		var r struct {
			Magic          uint32
			Flags, Command uint16
			Cookie         uint64
			Offset         int64
			Length         uint32
		}
		if binary.Read(socket, order, &r) != nil || r.Magic != requestMagic || r.Command != commandRead ||
			r.Length > longestRead {
			return
		}
		reply = order.AppendUint64(order.AppendUint32(order.AppendUint32(reply[:0], replyMagic), 0), r.Cookie)
		header := len(reply)
		reply = append(reply, make([]byte, r.Length)...)
		if _, err := file.ReadAt(reply[header:], r.Offset); err != nil && err != io.EOF {
			reply = reply[:header]
			order.PutUint32(reply[4:], uint32(syscall.EIO))
		}
		_, err = socket.Write(reply)
	}
}
