package rpc

import "io"

// Each yamux session keeps a buffer for the largest frame that it has sent. So a server with more than
// manySessions sends no frame above largestPiece, although that takes more system calls.
const (
	manySessions = 1000
	largestPiece = 8 << 10
)

// writerFor returns the writer for one message on a stream.
func (s *Server) writerFor(stream io.Writer) io.Writer {
	if s.sessions.Load() > manySessions {
		return pieceWriter{stream}
	}
	return stream
}

// pieceWriter splits each write into pieces of largestPiece.
type pieceWriter struct{ w io.Writer }

func (w pieceWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var written int
		written, err = w.w.Write(p[n:min(len(p), n+largestPiece)])
		n += written
	}
	return n, err
}
