package command

import (
	"context"
	"flag"

	"github.com/kilonova-cloud/kilonova/command/agent"
)

func init() {
	register(func() *definition {
		var p passphraseFlag
		var server offlineServer
		return &definition{
			name: "operator snapshot keys", usage: "[options] FILE",
			synopsis: "Give a server the keys in a saved state", min: 1, max: 1,
			prose: "Writes the keys in FILE to a server that lacks them: a new one before its first start, or one " +
				"that has lost a key. Run it with the options and as the user of its agent. It replaces no file.",
			flags: func(set *flag.FlagSet) {
				p.register(set)
				server.register(set)
			},
			run: func(_ context.Context, s *session, args []string) error {
				conf, err := server.load()
				if err != nil {
					return err
				}
				_, content, err := p.open(args[0])
				if err != nil {
					return err
				}
				report, err := agent.RestoreKeys(conf, content.Keys)
				for _, line := range report {
					s.notef("%s", line)
				}
				return err
			},
		}
	})
}
