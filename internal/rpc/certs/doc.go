// Package certs provides the TLS configuration for all ports and clients. It loads certificates and CAs from
// files and reloads them when they change. It also maps certificates to principals, limits the CPU
// that handshakes use, diagnoses failed ones, and includes a small CA for development.
//
// Invariants:
//
//  1. All connections use TLS 1.3.
//  2. Each handshake uses the current contents of the files. TLS session resumption is disabled,
//     because it would let a client reconnect even after its CA was removed.
//  3. If a changed file is invalid, the last valid version stays in use and a warning is logged. The file
//     is retried even if it does not change again. At startup, an invalid file is an error.
//  4. A verified certificate identifies one principal. The principal's name is the certificate's URI, or
//     else its common name, or else its first DNS name. A certificate identifies no principal if it has
//     several URIs or is not signed by a trusted CA.
//  5. Writing a certificate never overwrites a file, and only the owner can read the new files.
//  6. A connection accepted through [CloseOnExpiry] does not outlive the client's certificate chain.
//
// Each handshake makes three stat calls to detect changed files, so no goroutine or file watcher is
// needed. The calls take about 1% of the time needed to sign the handshake.
//
// Individual certificates cannot be revoked. Use short-lived certificates, or replace the CA.
package certs
