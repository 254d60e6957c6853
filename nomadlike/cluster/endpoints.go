package cluster

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// registerRPC names every method that a server answers, and who may call it.
func (s *Server) registerRPC() {
	rpc.Handle(s.rpc, "Server.Identify", rpc.ServerOnly, s.rpcIdentify)
	rpc.Handle(s.rpc, "Server.Consent", rpc.ServerOnly, s.rpcConsent)
	rpc.Handle(s.rpc, "Server.IdentitiesChanged", rpc.ServerOnly, s.identities.rpcChanged)
	rpc.Handle(s.rpc, "Server.ExchangeRootKey", rpc.ServerOnly, s.rpcExchangeRootKey)
	rpc.Handle(s.rpc, "Raft.Propose", rpc.ServerOnly, s.rpcPropose)
	rpc.Handle(s.rpc, "Raft.ReadIndex", rpc.ServerOnly, s.rpcReadIndex)
	rpc.Handle(s.rpc, "Raft.RemovePeer", rpc.ServerOnly, s.rpcRemovePeer)
	rpc.Handle(s.rpc, "Raft.TransferLeadership", rpc.ServerOnly, s.rpcTransferLeadership)
	rpc.HandleStream(s.rpc, "Raft.Restore", rpc.ServerOnly, s.rpcRestore)
	rpc.Handle(s.rpc, "Evaluation.Dequeue", rpc.ServerOnly, s.rpcDequeue)
	rpc.Handle(s.rpc, "Evaluation.Settle", rpc.ServerOnly, s.rpcSettle)
	rpc.Handle(s.rpc, "Plan.Submit", rpc.ServerOnly, s.rpcPlanSubmit)
	s.blobs.Register(s.rpc)
	rpc.Handle(s.rpc, "Host.Register", rpc.AnyAgent, s.hostRegister)
	rpc.Handle(s.rpc, "Host.Heartbeat", rpc.AnyAgent, s.hostHeartbeat)
	rpc.Handle(s.rpc, "Host.Peers", rpc.AnyAgent, s.hostPeers)
	handleHost(s, "Host.Leave", s.hostLeave)
	handleHost(s, "Host.Report", s.hostReport)
	handleHost(s, "Host.Sync", s.hostSync)
	handleHost(s, "Host.Reconcile", s.hostReconcile)
	rpc.HandleStream(s.rpc, "Host.Watch", rpc.AnyAgent, s.whileCurrent(s.hostWatch))
	handleHost(s, "Guest.Get", s.guestGet)
	handleHost(s, "Guest.Program", s.guestProgram)
	handleHost(s, "Guest.SetPassword", s.guestSetPassword)
	handleHost(s, "Guest.SetResult", s.guestSetResult)
	handleHost(s, "Guest.Health", s.guestHealth)
	handleHost(s, "Network.Report", s.networkReport)
	handleHost(s, "Network.Bind", s.networkBind)
	rpc.HandleStream(s.rpc, "Network.Watch", rpc.AnyAgent, s.whileCurrent(s.networkWatch))
	handleHost(s, "Volume.Report", s.volumeReport)
	handleHost(s, "Volume.Layout", s.volumeLayout)
	handleHost(s, "Volume.ChangeCopies", s.volumeChangeCopies)
	rpc.Handle(s.rpc, "Volume.Address", rpc.AnyAgent, s.volumeAddress)
	rpc.Handle(s.rpc, "Volume.Connect", rpc.AnyAgent, s.volumeConnect)
	rpc.HandleStream(s.rpc, "Volume.Watch", rpc.AnyAgent, s.whileCurrent(s.volumeWatch))
	handleHost(s, "Host.CheckPeer", s.hostCheckPeer)
	s.rpc.AllowDelay("Host.Watch", "Network.Watch", "Volume.Watch", "Host.Report", "Network.Report", "Volume.Report")
	s.authorizeHosts()
}

// rpcPropose commits here or says that this server does not lead: it does not forward further, so
// that a proposal never goes in circles.
func (s *Server) rpcPropose(ctx context.Context, req *structs.ProposeRequest) (*structs.ProposeResponse, error) {
	if s.format() < fsm.FormatCurrent && !s.isEstablished() { // it may not have applied the format yet
		return nil, errNotReady
	}
	index, v, err := s.commitAttempt(ctx, *req)
	if err != nil {
		return nil, err
	}
	body, err := structs.Encode(v)
	if err != nil {
		return nil, structs.Errorf(structs.KindInternal, "encode the answer of %s: %w",
			fsm.CommandName(fsm.Type(req.Type)), err)
	}
	return &structs.ProposeResponse{Index: index, Value: body}, nil
}

func (s *Server) rpcReadIndex(ctx context.Context, r *structs.ReadIndexRequest) (*structs.ReadIndexResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if !s.node.IsLeader() {
		return nil, structs.Errorf(structs.KindNotLeader, "this server does not lead")
	}
	s.identities.grant(r.From) // first, so that each change is either in the index or announced
	index, err := s.readIndex(ctx)
	return &structs.ReadIndexResponse{Index: index, Term: s.node.Term()}, err
}

// rpcRemovePeer removes here or says that this server does not lead: as rpcPropose it does not
// forward further.
func (s *Server) rpcRemovePeer(_ context.Context, req *structs.RaftRemovePeerRequest) (*structs.Ack, error) {
	return &structs.Ack{}, s.removePeer(req)
}
