# A continuous backup, as an addition to either variant.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [backup.yaml]
# It connects in the same way as the daily backup: with endpoints, or with the Secret kvd-login.
replacements:
- source: {kind: CronJob, name: kvd-backup, fieldPath: spec.jobTemplate.spec.template.spec.containers.0.env}
  targets:
  - select: {kind: StatefulSet, name: kvd-backup-follow}
    fieldPaths: [spec.template.spec.containers.0.env, spec.template.spec.containers.1.env]
