package local

import (
	"context"
	_ "embed" // for dhParams
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

type node = qemuimg.Node

// dhParams is the group ffdhe2048 of RFC 7919. Without it QEMU would search for a prime at each start.
//
//go:embed ffdhe2048.pem
var dhParams []byte

// Names of the directories of daemons.
const (
	engineDaemon    = "engine"
	forwarderDaemon = "forwarder"
	replicaDaemon   = "replica"
	gatewayPrefix   = "gateway-"
)

// rootNode is the name of the block node that a daemon exports.
const rootNode = "root"

func (v *vol) daemon(name string) qsd.Daemon { return qsd.Daemon(filepath.Join(v.runDir, name)) }

func (s *Store) socket(name string) string { return qsd.SocketPath(s.cfg.RunDir, name) }

// socket returns the path of the guests' socket.
func (v *vol) socket() string { return v.store.socket(string(v.id)) }

// kill ends a daemon and removes its directory.
func (v *vol) kill(name string) error {
	d := v.daemon(name)
	if d.Running() {
		if err := v.store.step(); err != nil {
			return err
		}
		if err := d.Kill(); err != nil {
			return err
		}
	}
	return os.RemoveAll(string(d))
}

// endpoint is an export on TCP. Never log Key.
type endpoint struct {
	Address string `codec:"a"`
	Export  string `codec:"e"`
	Key     string `codec:"k"` // for TLS, in hex
}

// id identifies the endpoint without revealing its key.
func (e endpoint) id() string { return qsd.ShortHash(e.Key) }

// check refuses an endpoint of another host that is malformed or does not answer.
func (e endpoint) check(ctx context.Context) error {
	_, addressErr := netip.ParseAddrPort(e.Address)
	if key, err := hex.DecodeString(e.Key); err != nil || addressErr != nil || len(key) != 32 {
		return structs.Errorf(structs.KindInvalid, "invalid endpoint %q (want an IP address, a port and a key)",
			e.Address)
	}
	return nbd.Ping(ctx, e.Address)
}

// newEndpoint listens on a free port.
func (v *vol) newEndpoint(generation uint64) (endpoint, *os.File, error) {
	cfg := &v.store.cfg
	if !cfg.Address.IsValid() {
		return endpoint{}, nil, structs.Errorf(structs.KindNotSupported, "host %s has no address for volumes", v.host)
	}
	count := cfg.MaxPort - cfg.MinPort + 1
	first := rand.IntN(count)
	var err error
	for i := range count {
		e := endpoint{Export: fmt.Sprintf("%s.g%d", v.id, generation), Key: randomHex(32),
			Address: netip.AddrPortFrom(cfg.Address, uint16(cfg.MinPort+(first+i)%count)).String()}
		var listener *os.File
		if listener, err = e.listen(); err == nil {
			return e, listener, nil
		}
	}
	return endpoint{}, nil, fmt.Errorf("no port from %d to %d is free: %w", cfg.MinPort, cfg.MaxPort, err)
}

// listen binds the endpoint's address, and replaces a port of 0 by the real one.
func (e *endpoint) listen() (*os.File, error) {
	l, err := net.Listen("tcp", e.Address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = l.Close() }()
	e.Address = l.Addr().String()
	if err := sendAtOnce(l.(*net.TCPListener)); err != nil {
		return nil, err
	}
	return l.(*net.TCPListener).File()
}

// command collects the arguments and the key files of a daemon.
type command struct {
	daemon qsd.Daemon
	args   []string
	files  map[string][]byte
	// threaded says that the exports run in a thread of their own.
	threaded bool
	// user is the daemon's own user, or 0 for that of the agent. It reaches only the grants.
	user   int
	grants []grant
}

const (
	exportThread = "exports"
	// firstThreadedQEMU is the first major version that is known to survive a client that leaves an export in such
	// a thread. QEMU 7.2 aborts.
	firstThreadedQEMU = 10
)

func (v *vol) command(name string) *command {
	c := &command{daemon: v.daemon(name), files: map[string][]byte{}, threaded: qsd.Major() >= firstThreadedQEMU}
	if c.threaded {
		c.add("object", node{"qom-type": "iothread", "id": exportThread, "poll-max-ns": 0}) // polling gains nothing
	}
	return c
}

func (c *command) add(option string, value node) {
	c.args = append(c.args, "--"+option, value.String())
}

func (c *command) blockdev(name string, n node) {
	n["node-name"], n["discard"] = name, "unmap"
	c.add("blockdev", n)
}

// credentials adds a TLS key for one side, "client" or "server", and returns its id.
func (c *command) credentials(side string, e endpoint) string {
	id := "tls-" + e.id()
	c.files[filepath.Join(id, "keys.psk")] = []byte("qemu:" + e.Key + "\n")
	c.files[filepath.Join(id, "dh-params.pem")] = dhParams
	c.add("object", keyObject(id, side, c.grant(filepath.Join(string(c.daemon), id), groupEnters)))
	return id
}

// keyObject describes the TLS key in dir. With such a key GnuTLS would choose ChaCha20, which takes several
// times as long as AES on processors with instructions for that. A server follows its client's order.
func keyObject(id, side, dir string) node {
	key := node{"qom-type": "tls-creds-psk", "id": id, "endpoint": side, "dir": dir}
	if side == "client" {
		key["priority"] = "NORMAL:-CIPHER-ALL:+AES-128-GCM:+CHACHA20-POLY1305"
	}
	return key
}

// remote returns a node for the export of another host.
func (c *command) remote(e endpoint) node {
	host, port, _ := net.SplitHostPort(e.Address)
	n := nbdClient(node{"type": "inet", "host": host, "port": port, "keep-alive": true}, e.Export)
	n["open-timeout"] = 3 // seconds; the server may just be restarting
	n["tls-creds"] = c.credentials("client", e)
	return n
}

// nbdClient returns a node whose requests wait for their server without a limit.
func nbdClient(server node, export string) node {
	return node{"driver": "nbd", "server": server, "export": export, "reconnect-delay": math.MaxInt32}
}

// serve adds the NBD server, which needs TLS if e is not nil. It follows the nodes, so that clients
// are accepted only when the exports exist.
func (c *command) serve(e *endpoint) {
	server := node{"addr": node{"type": "fd", "str": qsd.ListenerFD}}
	if e != nil {
		server["tls-creds"] = c.credentials("server", *e)
	} else {
		server["max-connections"] = maxClients
	}
	c.add("nbd-server", server)
}

// access says what clients may do with an export.
type access int

const (
	readOnly access = iota
	forward         // writes are acknowledged when the node has done so
	durable         // writes are flushed before they are acknowledged
)

func exportID(name string) string { return "export." + name }

func (c *command) export(name, nodeName string, a access) {
	export := node{"type": "nbd", "id": exportID(name), "name": name,
		"node-name": nodeName, "writable": a != readOnly, "writethrough": a == durable}
	if c.threaded {
		export["iothread"] = exportThread
		// Otherwise the removal of one export moves the others to the main thread, which aborts QEMU 10 if
		// they have busy clients.
		export["fixed-iothread"] = true
	}
	c.add("export", export)
}

// start runs a daemon that is not running, and closes listener.
func (v *vol) start(ctx context.Context, c *command, listener *os.File) error {
	defer func() { _ = listener.Close() }()
	if err := v.store.step(); err != nil {
		return err
	}
	err := os.MkdirAll(string(c.daemon), 0o700)
	for name, content := range c.files {
		path := filepath.Join(string(c.daemon), name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
		err = errors.Join(err, share(path, c.user, groupReads))
	}
	if err != nil {
		return err
	}
	granted, err := c.openGrants()
	if err != nil {
		return err
	}
	defer closeAll(granted)
	ctx, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout)
	defer cancel()
	return c.daemon.Start(ctx, qsd.Inherited{Files: granted, User: c.user}, listener, c.args...)
}
