# Values for a trial on one small machine, as with kind or minikube. The loss of that machine can lose all data.

shareMachines: true
resources: {requests: {memory: 512Mi}}
