apiVersion: builtin
kind: ReplacementTransformer
metadata:
  name: coordd-namespace
replacements:
  - source: { kind: StatefulSet, name: coordd, fieldPath: metadata.namespace }
    targets:
      - select: { kind: Certificate, name: coordd-tls }
        fieldPaths: [spec.dnsNames.0]
        options: { delimiter: ".", index: 1 }
      - select: { kind: Certificate, name: coordd-tls }
        fieldPaths: [spec.dnsNames.1]
        options: { delimiter: ".", index: 2 }
