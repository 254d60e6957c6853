package console

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ending is why a session ended. The viewer gets it as the reason of the close frame, which has at
// most 123 bytes.
type ending string

func (e ending) Error() string { return string(e) }

const (
	endRevoked  ending = "the console was revoked, or the instance was moved or deleted"
	endRights   ending = "the user who asked for the console has lost access, or that cannot be checked"
	endExpired  ending = "the session reached its time limit"
	endGuest    ending = "the guest stopped, or the connection to its host ended"
	endViewer   ending = "the viewer's connection ended"
	endCutOff   ending = "the server lost contact with the cluster"
	endShutdown ending = "the server is stopping"
)

func (h *handler) serveWebSocket(w http.ResponseWriter, r *http.Request, kind string) {
	if !h.allowsOrigin(r) {
		http.Error(w, "This origin may not open consoles; see server.consoles.allowed_origins.", http.StatusForbidden)
		return
	}
	t, ins, err := h.authenticate(r)
	if err == nil && kind == "" {
		kind = t.Kind
	}
	if err == nil && (t.Kind != kind || t.ReadOnly && kind == "spice") {
		err = errToken
	}
	if err != nil {
		h.Logger.Debug("console refused", "remote", r.RemoteAddr, "error", err)
		refuseWebSocket(w, err)
		return
	}
	logger := h.Logger.With("instance", t.InstanceID, "kind", kind, "user", t.UserID, "remote", r.RemoteAddr)
	ctx, end := context.WithCancelCause(r.Context())
	defer end(nil)
	var guest io.ReadWriteCloser
	if err = h.sessions.add(ins.ProjectID, h.MaxPerProject, h.MaxPerServer); err == nil {
		defer h.sessions.remove(ins.ProjectID)
		request := &consolestream.Request{HostID: t.HostID, InstanceID: t.InstanceID, Kind: kind,
			MaxSessions: h.MaxPerInstance}
		if kind == consolestream.SSH {
			request.NetworkID, request.Address = structs.NetworkID(t.Endpoint.Path), t.Endpoint.Host
		}
		guest, err = h.cluster.OpenConsole(ctx, request)
	}
	if kind == consolestream.SSH && structs.IsKind(err, structs.KindConflict) { // usual while a guest boots
		http.Error(w, "The guest does not answer at port 22.", http.StatusBadGateway)
		return
	}
	if err != nil {
		logger.Warn("console not opened", "error", err)
		refuse(w, err)
		return
	}
	// The library's own check of Origin knows neither schemes nor default ports.
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"binary"},
		InsecureSkipVerify: true})
	if err != nil { // Accept has answered
		_ = guest.Close()
		return
	}
	ws.SetReadLimit(-1) // messages are streamed, never held
	logger.Info("console opened", "read_only", t.ReadOnly)
	go func() { end(h.awaitRevocation(ctx, t)) }()
	go func() { end(h.awaitLossOfRights(ctx, r, t)) }()
	go func() { end(h.keepAlive(ctx, ws)) }()
	go relay(&viewer{ws: ws}, guest, t, end)
	<-ctx.Done()

	reason := endShutdown
	errors.As(context.Cause(ctx), &reason)
	_ = guest.Close() // first, because a viewer can delay its close frame
	logger.Info("console closed", "reason", reason)
	_ = ws.Close(websocket.StatusNormalClosure, string(reason))
}

// refuseWebSocket ends the connection. A bad token gets no body: Nova's proxy only closes the
// connection, and some of its clients would read the text as a frame.
func refuseWebSocket(w http.ResponseWriter, err error) {
	w.Header().Set("Connection", "close")
	if structs.IsKind(err, structs.KindUnauthorized) {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	refuse(w, err)
}

// relay copies in both directions, and calls end when one of them stops.
func relay(v io.ReadWriter, guest io.ReadWriter, t *instances.ConsoleToken, end func(error)) {
	if speaksVNC(t.Kind) && greetVNC(v) != nil {
		end(endViewer)
		return
	}
	go func() {
		_, _ = io.Copy(v, guest)
		end(endGuest)
	}()
	switch {
	case !t.ReadOnly && speaksVNC(t.Kind):
		if initSharedVNC(guest, v) == nil {
			_, _ = io.Copy(guest, v)
		}
	case !t.ReadOnly:
		_, _ = io.Copy(guest, v)
	case speaksVNC(t.Kind):
		_ = copyReadOnlyVNC(guest, v)
	default:
		_, _ = io.Copy(io.Discard, v)
	}
	end(endViewer)
}

// awaitRevocation returns when the token is removed, its sessions end, or ctx ends.
func (h *handler) awaitRevocation(ctx context.Context, t *instances.ConsoleToken) error {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Until(t.End().Time()), endExpired)
	defer cancel()
	for {
		watch := state.NewWatchSet()
		if instances.GetConsoleToken(h.cluster.Stale().Watching(watch), t.Hash) == nil {
			return endRevoked
		}
		if watch.Wait(ctx) != nil {
			return context.Cause(ctx)
		}
	}
}

// rightsInterval is the time between two checks of the rights that a session began with.
const rightsInterval = time.Second

// awaitLossOfRights returns when checkRights fails or ctx ends.
func (h *handler) awaitLossOfRights(ctx context.Context, r *http.Request, t *instances.ConsoleToken) error {
	tick := time.NewTicker(rightsInterval)
	defer tick.Stop()
	for h.checkRights(r, t) == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
	return endRights
}

// keepAlive pings the viewer, so that load balancers keep an idle connection and a dead one does
// not count towards the limits. It also ends the session of a server that stays cut off from the
// leader, because that server would miss a revocation.
func (h *handler) keepAlive(ctx context.Context, ws *websocket.Conn) error {
	tick := time.NewTicker(h.checkEvery)
	defer tick.Stop()
	for failures := 0; failures < 2; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		// Simple tools answer no pings. For them, TCP notices that the ping does not arrive.
		pinging, cancel := context.WithTimeout(ctx, 10*time.Second)
		_ = ws.Ping(pinging)
		cancel()
		if failures++; h.cluster.AwaitIdentities(ctx) == nil {
			failures = 0
		}
	}
	return endCutOff
}

// viewer is a WebSocket as a stream of bytes. It reads text messages, too, which some terminals
// send. Its calls end when the WebSocket is closed: a context that ended would drop the connection
// without the close frame.
type viewer struct {
	ws      *websocket.Conn
	message io.Reader // nil between messages
}

func (v *viewer) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil {
		if v.message == nil {
			if _, v.message, err = v.ws.Reader(context.Background()); err != nil {
				return 0, err
			}
		}
		if n, err = v.message.Read(p); err == io.EOF {
			v.message, err = nil, nil
		}
	}
	return n, err
}

func (v *viewer) Write(p []byte) (int, error) {
	if err := v.ws.Write(context.Background(), websocket.MessageBinary, p); err != nil {
		return 0, err
	}
	return len(p), nil
}
