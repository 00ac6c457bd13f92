# The keys with which this cluster's API servers encrypt Secrets in etcd, the same on every control
# plane. A snapshot of etcd cannot be read without them: keep a copy of this file in another place.
# To replace the key: bootstrap rotate encryption
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - secretbox:
          keys:
            - name: muster-1-82d554ae
              secret: r/ca/BV2QeSIfr+M9uMc83QT3F0rZ8253snJQfkqNtU=
            - name: muster-2-dd74a75d
              secret: TFcHYPoMilFWDhU1oxnKQn3Lyn6RZ9Msc/uoNupApYk=
      - identity: {}
