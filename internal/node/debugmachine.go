package node

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/platform/diskspace"
)

// machineFacts describe a node's host. Facts that the operating system does not provide are omitted.
type machineFacts struct {
	Processors int               `json:"processors"`
	GOMAXPROCS int               `json:"gomaxprocs"`
	Kernel     string            `json:"kernel"`
	Disk       map[string]uint64 `json:"disk_of_data_dir"` // bytes
	OpenFiles  map[string]uint64 `json:"limit_of_open_files"`
	GoMemory   map[string]uint64 `json:"go_memory"` // bytes
	Files      map[string]string `json:"files"`     // kernel files, such as /proc/meminfo
}

func describeMachine(dataDir string) machineFacts {
	f := machineFacts{Processors: runtime.NumCPU(), GOMAXPROCS: runtime.GOMAXPROCS(0), Files: make(map[string]string)}
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		f.Kernel = strings.Join([]string{unix.ByteSliceToString(name.Sysname[:]), unix.ByteSliceToString(name.Release[:]), unix.ByteSliceToString(name.Machine[:])}, " ")
	}
	if disk := diskspace.Of(dataDir); disk.Size > 0 {
		f.Disk = map[string]uint64{"size": uint64(disk.Size), "free": uint64(disk.Free), "free_inodes": disk.FreeInodes}
	}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		f.OpenFiles = map[string]uint64{"soft": files.Cur, "hard": files.Max}
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	f.GoMemory = map[string]uint64{"heap": memory.HeapAlloc, "from_system": memory.Sys, "limit": uint64(debug.SetMemoryLimit(-1))}
	for _, path := range []string{
		"/proc/meminfo", "/proc/loadavg", "/proc/uptime", "/proc/self/limits", "/proc/pressure/cpu", "/proc/pressure/io", "/proc/pressure/memory",
		"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/cpu.max",
	} {
		if text, err := os.ReadFile(path); err == nil {
			f.Files[path] = strings.TrimSpace(string(text))
		}
	}
	return f
}

// A certificateFact describes a certificate without its key.
type certificateFact struct {
	File     string    `json:"file"`
	Subject  string    `json:"subject,omitempty"`
	Issuer   string    `json:"issuer,omitempty"`
	Hosts    []string  `json:"hosts,omitempty"`
	From     time.Time `json:"valid_from,omitzero"`
	Until    time.Time `json:"valid_until,omitzero"`
	Problem  string    `json:"problem,omitempty"`
	IsCA     bool      `json:"is_ca,omitempty"`
	SerialNo string    `json:"serial,omitempty"`
}

// describeCertificates describes the certificates in the configured certificate and CA files. It ignores
// anything else in those files, and does not read the key files.
func (c *Config) describeCertificates() (facts []certificateFact) {
	facts = []certificateFact{}
	for _, file := range []string{
		c.CertFile, c.TrustedCAFile, c.PeerCertFile, c.PeerTrustedCAFile, c.Etcd.CertFile, c.Etcd.TrustedCAFile,
	} {
		if file == "" {
			continue
		}
		data, err := os.ReadFile(file)
		if err != nil {
			facts = append(facts, certificateFact{File: file, Problem: err.Error()})
			continue
		}
		facts = append(facts, certificatesIn(file, data)...)
	}
	return facts
}

func certificatesIn(file string, data []byte) (facts []certificateFact) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			facts = append(facts, certificateFact{File: file, Problem: err.Error()})
			continue
		}
		f := certificateFact{
			File: file, Subject: cert.Subject.String(), Issuer: cert.Issuer.String(), Hosts: cert.DNSNames,
			From: cert.NotBefore, Until: cert.NotAfter, IsCA: cert.IsCA, SerialNo: cert.SerialNumber.Text(16),
		}
		for _, ip := range cert.IPAddresses {
			f.Hosts = append(f.Hosts, ip.String())
		}
		facts = append(facts, f)
	}
	return facts
}
