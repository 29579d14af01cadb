package audit

import (
	"errors"
	"fmt"
	"strings"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Describe returns the action that a native request asks for, with the outcome that it has if it is served. The action
// has no name if the request is malformed or does not belong in the trail.
func Describe(method byte, request []byte) kv.Action {
	var a kv.Action
	var err error
	switch method {
	case wire.MethodBuckets, wire.MethodForwardBuckets:
		a, err = describeBucket(request)
	case wire.MethodUsers:
		a, err = describeUser(request)
	case wire.MethodNodes:
		a, err = describeNode(request)
	case wire.MethodSplit:
		var shard sharding.Shard
		shard, err = wire.DecodeShardRequest(request)
		a = kv.Action{Name: "shard split", Object: fmt.Sprint(shard)}
	case wire.MethodCheck:
		a.Name = "check"
	case wire.MethodBackup:
		a, err = describeBackup(request)
	case wire.MethodAudit:
		a, err = describeReport(request)
	}
	if err != nil {
		return kv.Action{}
	}
	if a.Outcome == "" {
		a.Outcome = kv.ActionOK
	}
	return a
}

func describeBucket(request []byte) (kv.Action, error) {
	q, err := wire.DecodeBucketRequest(request)
	a := kv.Action{Object: q.Name}
	switch q.Op {
	case wire.BucketCreate:
		a.Name = "bucket create"
	case wire.BucketMake, wire.BucketMakeOrdered:
		o := q.Options()
		a.Name, a.Detail = "bucket create", fmt.Sprintf("hash_tags=%t ordered=%t", o.HashTags, o.Ordered)
	case wire.BucketMakeSlots:
		o := q.Options()
		a.Name, a.Detail = "bucket create", fmt.Sprintf("one_slot=%t spread=%t ordered=%t", o.OneSlot, o.Spread, o.Ordered)
	case wire.BucketOrder:
		a.Name, a.Detail = "bucket set", fmt.Sprintf("ordered=%t", q.ID&wire.WithOrder != 0)
	case wire.BucketQuota:
		a.Name, a.Detail = "bucket set", fmt.Sprintf("quota=%d", q.ID)
	case wire.BucketDelete:
		a.Name = "bucket delete"
	case wire.BucketReplace:
		a.Name, a.Detail = "bucket replace", fmt.Sprintf("with=%q keep_as=%q", q.Source, q.KeepAs)
	case wire.BucketHold:
		a.Name, a.Detail = "bucket set", fmt.Sprintf("hold_for=%q", q.Source)
	case wire.BucketReplaceHeld:
		a.Name, a.Detail = "bucket set", fmt.Sprintf("replaced_with=%q", q.Source)
	case wire.BucketRename:
		a.Name, a.Detail = "bucket rename", fmt.Sprintf("from=%q", q.Source)
	default:
	}
	return a, err
}

func describeUser(request []byte) (kv.Action, error) {
	q, err := wire.DecodeUserRequest(request)
	var details []string
	switch q.Secret {
	case wire.SecretMade:
		details = append(details, "secret=new")
	case wire.SecretErased:
		details = append(details, "secret=none")
	default:
	}
	if q.Op == wire.UserAdd || q.Regrants {
		details = append(details, fmt.Sprintf("roles=%v", q.Grants))
	}
	names := map[wire.UserOp]string{wire.UserAdd: "user add", wire.UserSet: "user set", wire.UserRemove: "user remove"}
	return kv.Action{Name: names[q.Op], Object: q.Name, Detail: strings.Join(details, " ")}, err
}

const (
	nodeAdd     = "node add"
	nodeReplace = "node replace"
)

func describeNode(request []byte) (kv.Action, error) {
	q, err := wire.DecodeNodeRequest(request)
	switch q.Op {
	case wire.NodeAdd:
		return kv.Action{Name: nodeAdd, Object: q.Addr}, err
	case wire.NodeDrain:
		return kv.Action{Name: "node drain", Object: string(q.Node)}, err
	case wire.NodeUndrain:
		return kv.Action{Name: "node undrain", Object: string(q.Node)}, err
	case wire.NodeRegroup:
		return kv.Action{Name: "shard regroup"}, err
	case wire.NodeReplicas:
		return kv.Action{Name: "shard replicas", Detail: fmt.Sprintf("replicas=%d", q.Replicas)}, err
	case wire.NodeReplace:
		return kv.Action{Name: nodeReplace, Object: string(q.Node), Detail: "addr=" + q.Addr}, err
	default:
		return kv.Action{Name: "node remove", Object: string(q.Node)}, err
	}
}

// firstShard is in every cluster, and every full backup begins with it. So its scan stands for the backup, whichever
// version of the client makes it.
const firstShard sharding.Shard = 1

func describeBackup(request []byte) (a kv.Action, err error) {
	q, err := wire.DecodeBackupRequest(request)
	switch {
	case err != nil:
	case q.Op == wire.BackupBegin && q.Shard == firstShard:
		a = kv.Action{Name: "backup", Object: kv.AllBuckets, Outcome: kv.ActionStarted}
	case q.Op == wire.BackupCatalogue && q.Scan&wire.BeginsFollowing != 0:
		a = kv.Action{Name: "backup follow", Object: kv.AllBuckets, Outcome: kv.ActionStarted}
	case q.Op == wire.RestoreUsers:
		a = kv.Action{Name: "user restore", Detail: fmt.Sprintf("users=%d", len(q.Users))}
	}
	return a, err
}

func describeReport(request []byte) (kv.Action, error) {
	q, err := wire.DecodeAuditRequest(request)
	names := map[wire.AuditOp]string{wire.AuditDeletePrefix: "delete prefix", wire.AuditDeleteRange: "delete range", wire.AuditRestore: "restore"}
	a := kv.Action{Name: names[q.Op], Object: q.Bucket, Detail: q.Detail, Outcome: kv.ActionStarted}
	if q.Ended {
		a.Outcome = Outcome(q.Code.Err(""))
	}
	return a, err
}

// Result returns the error that the answer to a described request stands for. redirected means that the client was
// sent to another node, which will log the action.
func Result(method byte, answer []byte, err error) (redirected bool, _ error) {
	if remote, ok := errors.AsType[*transport.RemoteError](err); ok {
		switch remote.Code {
		case transport.CodeDenied:
			return false, kv.ErrAccessDenied
		case transport.CodeRefused:
			return false, kv.ErrUnavailable
		default:
		}
	}
	if err != nil || method == wire.MethodAudit || method == wire.MethodCheck {
		return false, err
	}
	v, err := wire.LeadingVerdict(answer)
	if err != nil {
		return false, err
	}
	return v.Status != wire.StatusServed && v.Status != wire.StatusRefused, v.Code.Err("")
}
