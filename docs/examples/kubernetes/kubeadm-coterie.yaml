# Lets "kubeadm init phase certs etcd-server" make the certificate of Coterie's nodes. It is not for "kubeadm init".
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
# Nodes need an ECDSA key. The authority that signs the certificate keeps its RSA key.
encryptionAlgorithm: ECDSA-P256
etcd:
  local:
    # The addresses or host names of all nodes.
    serverCertSANs: [127.0.0.1]
