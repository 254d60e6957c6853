package packaging

import "embed"

// Firewall has the files for firewalld, ufw and a FORWARD chain that drops packets.
//
//go:embed firewalld ufw systemd/kilonova-forward*
var Firewall embed.FS
