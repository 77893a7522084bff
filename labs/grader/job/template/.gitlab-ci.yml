# Collects and grades the class, and commits the results. docs/src/staff-job.md describes the job, its variables and its
# schedule.
spec:
  inputs:
    feedback:
      default: ""
      description: A part, such as 2aa, whose feedback to push to the students' repositories
---
workflow:
  rules:
    - if: $CI_COMMIT_BRANCH != $CI_DEFAULT_BRANCH
      when: never
    - if: $CI_PIPELINE_SOURCE == "schedule"
    - if: $CI_PIPELINE_SOURCE == "web"
      variables: { OPTIONS: --all }
    - if: $CI_PIPELINE_SOURCE == "push"
      changes: ["class/**/*"]
      variables: { OPTIONS: --all }

variables:
  VISIBILITY: $CI_PROJECT_VISIBILITY
  GIT_DEPTH: "1"
  FEEDBACK: "$[[ inputs.feedback ]]"

default:
  image: rust:1.100-bookworm

# This job only keeps a run without work from downloading the cache.
check:
  script:
    - work=$(labs/grader/job/run --check $OPTIONS)
    - echo "CACHE=class${work:+-builds}" >check.env
  artifacts:
    reports:
      dotenv: check.env

grades:
  needs: [check]
  resource_group: grades
  timeout: 60 minutes
  variables:
    CARGO_HOME: $CI_PROJECT_DIR/target/cargo
  cache:
    key: $CACHE
    paths: [target/grader, target/cargo/registry]
    when: always
  script:
    - labs/grader/job/run $OPTIONS
