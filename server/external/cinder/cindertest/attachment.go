package cindertest

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"uuid"
)

type attachment struct {
	ID       string         `json:"id"`
	Instance string         `json:"instance"`
	Volume   string         `json:"volume_id"`
	Status   string         `json:"status"`
	Info     map[string]any `json:"connection_info"`
	host     string
}

func (s *Server) attachmentsOf(volume string) []*attachment {
	return slices.DeleteFunc(append([]*attachment{}, s.attachments...), func(a *attachment) bool {
		return a.Volume != volume
	})
}

// Detach deletes the attachments of a volume, as an administrator can.
func (s *Server) Detach(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.attachmentsOf(volume) {
		s.detach(a)
	}
}

func (s *Server) serveAttachment(r *request) (int, any) {
	switch r.id {
	case "":
		return s.attach(r)
	case "detail":
		return ok("attachments", s.attachmentsOf(r.URL.Query().Get("volume_id")))
	}
	i := slices.IndexFunc(s.attachments, func(a *attachment) bool { return a.ID == r.id })
	if i < 0 {
		return refuse(http.StatusNotFound, "Volume attachment could not be found.")
	}
	a := s.attachments[i]
	v := s.volumes[a.Volume]
	switch r.Method {
	case http.MethodPut:
		if !v.Multiattach && slices.ContainsFunc(s.attachmentsOf(v.ID), func(o *attachment) bool { return o.host != "" }) {
			return refuse(http.StatusInternalServerError, "duplicate connectors detected on volume %s", v.ID)
		}
		s.connect(a, r.Attachment.Connector)
	case http.MethodPost:
		a.Status, v.Status = "attached", "in-use"
	case http.MethodDelete:
		if a.host != "" && r.Header.Get("X-Service-Token") != ServiceToken {
			return refuse(http.StatusConflict, "ConflictNovaUsingAttachment")
		}
		s.detach(a)
	}
	return ok("attachment", a)
}

func (s *Server) attach(r *request) (int, any) {
	in := r.Attachment
	v := s.visible(r, in.Volume)
	if v == nil {
		return refuse(http.StatusNotFound, "Volume %s could not be found.", in.Volume)
	}
	again := slices.ContainsFunc(s.attachmentsOf(v.ID), func(a *attachment) bool { return a.Instance == in.Instance })
	switch {
	case v.Status == "available", v.Status == "in-use" && v.Multiattach:
		v.Status = "reserved"
	case !again || v.Status != "in-use" && v.Status != "reserved":
		return refuse(http.StatusBadRequest, "Invalid volume: Volume %s status must be available or downloading to "+
			"reserve, but the current status is %s.", v.ID, v.Status)
	}
	a := &attachment{ID: uuid.NewV4().String(), Instance: in.Instance, Volume: v.ID, Status: "reserved"}
	if s.attachments = append(s.attachments, a); in.Connector != nil {
		s.connect(a, in.Connector)
	}
	return ok("attachment", a)
}

func (s *Server) connect(a *attachment, c *Connector) {
	v, host := s.volumes[a.Volume], c.Host
	v.Connector = *c
	a.host, a.Status, v.Status = host, "attaching", "attaching"
	a.Info = map[string]any{"driver_volume_type": cmp.Or(v.Protocol, "iscsi"), "target_portal": "192.0.2.1:3260,1",
		"target_iqn": "iqn.2010-10.org.openstack:" + v.ID, "target_lun": 1, "auth_username": "user",
		"auth_password": Password, "qos_specs": map[string]any{"total_iops_sec": "100"}}
	maps.Copy(a.Info, v.Info)
	s.log = append(s.log, "connect "+host)
}

func (s *Server) detach(a *attachment) {
	s.attachments = slices.DeleteFunc(s.attachments, func(o *attachment) bool { return o == a })
	if a.host != "" {
		s.log = append(s.log, "disconnect "+a.host)
	}
	v := s.volumes[a.Volume]
	if v.Status == "retyping" {
		return
	}
	v.Status = "available"
	for _, pair := range [][2]string{{"reserved", "reserved"}, {"attaching", "attaching"}, {"attached", "in-use"}} {
		if slices.ContainsFunc(s.attachmentsOf(v.ID), func(o *attachment) bool { return o.Status == pair[0] }) {
			v.Status = pair[1]
		}
	}
}
