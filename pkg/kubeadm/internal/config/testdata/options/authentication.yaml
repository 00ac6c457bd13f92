apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
jwt:
  - issuer:
      url: https://login.example.net
      audiences:
        - kubernetes
      certificateAuthority: |
        -----BEGIN CERTIFICATE-----
        MIIB
        -----END CERTIFICATE-----
    claimValidationRules:
      - claim: hd
        requiredValue: example.net
    claimMappings:
      username:
        claim: sub
        prefix: https://login.example.net#
      groups:
        claim: groups
        prefix: 'oidc:'
