package region

import (
	"context"
	"crypto/sha512"
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A call of Region.Blob has a blobRequest. The answer is one of these bytes, and after blobFollows the data.
const (
	blobFollows byte = iota + 1
	blobUnknown
	blobUnavailable
)

type blobRequest struct {
	SHA512 [2 * sha512.Size]byte // in hexadecimal digits
	Offset uint64
}

// blobIdle is the time without data after which a read of a blob fails. A store without ranges needs some to reach
// the offset.
const blobIdle = 5 * time.Minute

// ServeBlobs registers the method Region.Blob. open returns the data of images from an offset on, or KindNotFound.
func (l *Link) ServeBlobs(open func(ctx context.Context, sha512 string, offset int64) (io.ReadCloser, error)) {
	l.regions.HandleConn("Region.Blob", func(ctx context.Context, conn net.Conn) {
		var req blobRequest
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		if binary.Read(conn, binary.BigEndian, &req) != nil || int64(req.Offset) < 0 {
			return
		}
		data, err := open(ctx, string(req.SHA512[:]), int64(req.Offset))
		switch {
		case structs.IsKind(err, structs.KindNotFound):
			_, _ = conn.Write([]byte{blobUnknown})
		case err != nil:
			l.logger.Warn("cannot read image data for another region", "error", err)
			_, _ = conn.Write([]byte{blobUnavailable})
		default:
			defer func() { _ = data.Close() }()
			if _, err := conn.Write([]byte{blobFollows}); err == nil {
				_, _ = io.Copy(conn, data) // the caller knows the size, and asks again for the rest
			}
		}
	})
}

// OpenBlob returns the data of another region's image from an offset on. It may end early, and is not verified. The
// error is KindNotFound if no image there has the data.
func (l *Link) OpenBlob(ctx context.Context, region, sha512 string, offset int64) (io.ReadCloser, error) {
	server, err := l.regions.Reach(ctx, region)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	req, answer := blobRequest{Offset: uint64(offset)}, []byte{0}
	copy(req.SHA512[:], sha512)
	conn, err := server.Open(ctx, "Region.Blob")
	if err == nil {
		err = binary.Write(conn, binary.BigEndian, &req)
	}
	if err == nil {
		_, err = io.ReadFull(idleConn{conn}, answer)
	}
	if err == nil && answer[0] == blobFollows {
		return endingBody{idleConn{conn}, cancel}, nil
	}
	cancel()
	if answer[0] == blobUnknown {
		return nil, structs.Errorf(structs.KindNotFound, "region %s no longer has the image", region)
	}
	return nil, structs.Errorf(structs.KindUnavailable, "region %s does not send the data of the image", region)
}

type idleConn struct{ conn net.Conn }

func (c idleConn) Read(p []byte) (int, error) {
	_ = c.conn.SetReadDeadline(time.Now().Add(blobIdle))
	return c.conn.Read(p)
}
