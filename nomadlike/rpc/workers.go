package rpc

// maxIdleWorkers limits the goroutines that wait for the next unary call.
const maxIdleWorkers = 128

// goReusing runs f in a goroutine that has run a call before, or else in a new one. A new goroutine
// must copy its stack several times as a handler makes it grow.
func (s *Server) goReusing(f func()) {
	select {
	case s.calls <- f:
	default:
		s.wg.Go(func() {
			for next := f; next != nil; next = s.nextCall() {
				next()
			}
		})
	}
}

// nextCall waits for a function from goReusing. It returns nil if enough goroutines wait, and after
// Close.
func (s *Server) nextCall() func() {
	defer s.idleWorkers.Add(-1)
	if s.idleWorkers.Add(1) > maxIdleWorkers {
		return nil
	}
	select {
	case f := <-s.calls:
		return f
	case <-s.ctx.Done():
		return nil
	}
}
