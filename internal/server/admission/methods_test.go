package admission

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

// Every method of the API, of health checks and of reflection has a rule, and there are no other rules.
func TestAllMethodsHaveRules(t *testing.T) {
	rules := methodRules()
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		served := f.Package() == "coord.v1" || f.Package() == "grpc.health.v1" || strings.HasPrefix(string(f.Package()), "grpc.reflection.")
		for i := range f.Services().Len() {
			methods := f.Services().Get(i).Methods()
			for j := range methods.Len() {
				name := "/" + string(f.Services().Get(i).FullName()) + "/" + string(methods.Get(j).Name())
				if _, ok := rules[name]; served && !ok {
					t.Errorf("%s has no rule: add the permissions that it needs", name)
				}
				delete(rules, name)
			}
		}
		return true
	})
	for name := range rules {
		t.Errorf("there is a rule for %s, which is not a method", name)
	}
}

// Every op that a log entry can contain needs a permission that somebody can have. Unknown ops are allowed
// to nobody.
func TestPermissionsOfOps(t *testing.T) {
	for typ := machine.OpType(1); typ < 255; typ++ {
		op := machine.Op{Type: typ, MapOp: &table.Op{}, Batch: &machine.Batch{}, Wait: machine.Wait{Arms: []core.Arm{{Value: "lock"}}}}
		op.LimiterOp, op.Policy, op.KeyOp = new(machine.LimiterOp), new(core.RetryPolicy), new(keyop.Op)
		permissions := opPermissions(nil, &op)
		nobody := len(permissions) == 1 && permissions[0].on.Kind == noResource
		if known := canEncode(&op); known == nobody {
			t.Errorf("op %d can be encoded: %t, and is allowed to nobody: %t", typ, known, nobody)
		}
	}
}

func canEncode(op *machine.Op) (ok bool) {
	defer func() { ok = recover() == nil }()
	machine.AppendCommand(nil, &machine.Frame{Ops: []machine.Op{*op}})
	return true
}
