package qsd

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
)

// Call executes a command of the QEMU Machine Protocol and decodes its answer into result, which
// may be nil. The daemon serves concurrent calls one after the other.
func (d Daemon) Call(ctx context.Context, command string, arguments, result any) error {
	var conn net.Conn
	err := withShortPath(d.path(monitorFile), func(short string) (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", short)
		return err
	})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	m := monitor{json.NewEncoder(conn), json.NewDecoder(conn)}
	var greeting json.RawMessage
	if err = m.in.Decode(&greeting); err == nil {
		err = m.execute("qmp_capabilities", nil, nil)
	}
	if err == nil {
		err = m.execute(command, arguments, result)
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%s: %w", command, ctx.Err())
	}
	return err
}

type monitor struct {
	out *json.Encoder
	in  *json.Decoder
}

func (m monitor) execute(command string, arguments, result any) error {
	request := map[string]any{"execute": command, "id": command}
	if arguments != nil {
		request["arguments"] = arguments
	}
	if err := m.out.Encode(request); err != nil {
		return err
	}
	for {
		var answer struct {
			ID     string
			Return json.RawMessage
			Error  *struct{ Desc string }
		}
		switch err := m.in.Decode(&answer); {
		case err != nil:
			return err
		case answer.ID != command: // an event, or the answer to a caller that has left
		case answer.Error != nil:
			return fmt.Errorf("%s: %s", command, answer.Error.Desc)
		case result == nil:
			return nil
		default:
			return json.Unmarshal(answer.Return, result)
		}
	}
}
