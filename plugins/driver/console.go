package driver

// ConsoleKind is a graphical or serial console protocol.
type ConsoleKind string

const (
	ConsoleVNC    ConsoleKind = "vnc"
	ConsoleSPICE  ConsoleKind = "spice"
	ConsoleSerial ConsoleKind = "serial"
	ConsoleRDP    ConsoleKind = "rdp"
	ConsoleMKS    ConsoleKind = "mks"
)

// ConsoleEndpointRequest asks where a console listens.
type ConsoleEndpointRequest struct {
	InstanceID string
	Kind       ConsoleKind
}

// ConsoleEndpoint is a TCP address, a unix socket on the host, or a WebSocket.
type ConsoleEndpoint struct {
	Host     string
	Port     int
	TLSPort  int // 0 is none
	Socket   string
	Password string
	// Preconnection is what an RDP client sends first to choose the guest, such as the id of a virtual machine.
	Preconnection string
	// WebSocketURL is the wss URL of a vnc or mks console that speaks RFB in binary messages. It may have
	// a ticket for one connection: the agent asks again for each session, and neither logs nor passes it on.
	WebSocketURL string
	// Thumbprint is the SHA-256 or SHA-1 of that server's certificate in hex, with or without colons. With
	// "" the certificate must be from one of the system's CAs.
	Thumbprint string
}
