package usage

import (
	"cmp"
	"fmt"

	"github.com/dustin/go-humanize"

	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/rpcerror"
)

// Name returns a client's human-readable name.
func Name(c quota.Client) string { return cmp.Or(string(c), "no principal") }

// Explain describes who uses how much of a limit, and suggests a command to run. For a cluster-wide limit,
// it also names the client with the highest usage. Pass nil for all if the reader is not allowed to see
// other clients.
func Explain(u quota.Usage, all *quota.Ledger) *rpcerror.Error {
	r := u.Resource
	text := fmt.Sprintf("%s %s of %s %s", subject(u.Client), amount(r, u.Used), amount(r, u.Limit), r.Noun())
	if u.Client != quota.Cluster {
		return rpcerror.New("", fmt.Sprintf("%s (quota %s)", text, r), advice(u))
	}
	text += fmt.Sprintf(" (limit %s, of which 10%% is reserved for clients with low usage)", r)
	if all == nil {
		return rpcerror.New("", text, "ask an administrator to run: coordctl usage")
	}
	largest := quota.Usage{Resource: r}
	for _, c := range all.Clients() {
		if own := all.Usage(c, r); own.Used > largest.Used {
			largest = own
		}
	}
	return rpcerror.New("", fmt.Sprintf("%s, and %s %s", text, subject(largest.Client), amount(r, largest.Used)), advice(largest))
}

func subject(c quota.Client) string {
	switch c {
	case quota.Cluster:
		return "the cluster has"
	case quota.Nobody:
		return "clients without a principal have"
	case quota.Nodes:
		return "the nodes have"
	}
	return string(c) + " has"
}

func amount(r quota.Resource, n int64) string {
	if r.IsBytes() {
		return byteSize(n)
	}
	return humanize.Comma(n)
}

// advice suggests commands for freeing the resources that a client is using.
func advice(u quota.Usage) string {
	flag := ""
	if name := u.Client.Principal(); name != "" {
		flag = " --principal " + shell.Quote(name)
	} else if address := u.Client.Host(); address != "" {
		flag = " --host " + shell.Quote(address)
	}
	see := "see details with `coordctl usage" + flag + "`, and clean up with "
	switch kind := u.Resource.Kind(); {
	case u.Resource == quota.ChannelBytes:
		return see + "`coordctl purge --prefix PREFIX`"
	case u.Resource == quota.WaitGroups:
		return "finish open tasks or revoke their sessions; then " + see + "`coordctl delete waitgroup --prefix PREFIX`"
	case !u.Resource.IsQuota():
		return "they are freed when their sessions end, so use fewer sessions, or restart some of the processes that `coordctl session ls` lists"
	case kind != 0:
		return see + "`coordctl delete " + kind.String() + " --prefix PREFIX`"
	case flag == "":
		return "to find the processes responsible, run `coordctl session ls`"
	}
	return "end some of them, or have an administrator run `coordctl session revoke" + flag + "`"
}
