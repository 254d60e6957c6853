package command

import "context"

func init() {
	register(func() *definition {
		return &definition{
			name: "operator take-over", usage: "[options]", agent: true, run: takeOver,
			synopsis: "Let a restored cloud write to its backup targets and shared stores",
			prose: "Says that this is the real cloud. After a restore of its state, a cloud only reads its backup " +
				"targets and external services, pushes no DNS names, and deletes nothing in image buckets and shared " +
				"stores. This command ends that, and any other copy of the cluster can then make no backups. Do not " +
				"run it in a copy for practice. For administrators.",
		}
	})
}

func takeOver(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if err := client.TakeOver(ctx); err != nil {
		return err
	}
	s.notef("Taken over: this cloud writes to its backup targets, image buckets and shared volume stores.")
	return nil
}
