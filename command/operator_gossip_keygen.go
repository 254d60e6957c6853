package command

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
)

func init() {
	registerParent(groupNone, "operator gossip", "Manage the gossip key",
		"Tools for the encryption of gossip.")
	register(func() *definition {
		return &definition{
			name: "operator gossip keygen", usage: "", synopsis: "Generate a gossip key",
			prose: "Prints a new random key for `encrypt` in the server and client blocks: 32 bytes in base64. " +
				"All agents of a cluster need the same key.",
			run: func(_ context.Context, s *session, _ []string) error {
				if err := s.protectOutput(); err != nil {
					return err
				}
				key := make([]byte, 32)
				if _, err := rand.Read(key); err != nil {
					return err
				}
				_, err := fmt.Fprintln(s.Out, base64.StdEncoding.EncodeToString(key))
				return err
			},
		}
	})
}
