package rpc

import "io"

// Each yamux session keeps a buffer for the largest frame that it has sent. So a server's sessions share
// sessionBuffers, and with more than manySessions it sends no frame above largestPiece, although that
// takes more system calls.
const (
	sessionBuffers = 32 << 20
	manySessions   = 1000
	largestPiece   = 8 << 10
)

// AllowDelay lets the server delay small messages of the given methods by up to 20 ms while it has
// more than 1,000 sessions, so that the messages for one agent share a packet. A message of any
// other method ends the delay. The methods must be registered already.
func (s *Server) AllowDelay(methods ...string) {
	for _, method := range methods {
		s.methods[method].mayDelay = true
	}
}

// replyWriter writes the messages of a handler to its stream.
type replyWriter struct {
	server  *Server
	handler *handler
	session *output
	stream  io.Writer
}

func (w *replyWriter) Write(p []byte) (int, error) {
	if sessions := int(w.server.sessions.Load()); sessions <= manySessions {
		return writePieces(w.stream, p, sessionBuffers/max(sessions, 1))
	}
	if w.handler.mayDelay {
		w.session.cork()
	} else {
		defer w.session.push() // a server that is also a host has one session for both
	}
	return writePieces(w.stream, p, largestPiece)
}

// writePieces writes p in pieces of the given size.
func writePieces(w io.Writer, p []byte, size int) (n int, err error) {
	for n < len(p) && err == nil {
		var written int
		written, err = w.Write(p[n:min(len(p), n+size)])
		n += written
	}
	return n, err
}
