# A control plane that keeps its objects in Coterie: kubeadm init --config kubeadm.yaml
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
etcd:
  external:
    # The column ETCD of "coterie status".
    endpoints: [https://127.0.0.1:2379, https://127.0.0.1:2380, https://127.0.0.1:2381]
    caFile: /etc/kubernetes/pki/etcd/ca.crt
    certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt
    keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key
