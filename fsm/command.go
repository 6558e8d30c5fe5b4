package fsm

import "reflect"

// Kind identifies a command in the log. Numbers are assigned manually and are never changed or
// reused, because the logs of every release must stay readable.
type Kind uint8

// The command table.
const (
	KindInitCluster   Kind = 1
	KindPutNode       Kind = 2
	KindSetNodeStatus Kind = 3
	KindRemoveNode    Kind = 4
	KindPutService    Kind = 5
	KindRemoveService Kind = 6
	KindManualScale   Kind = 7
	KindDecide        Kind = 8
	KindPlace         Kind = 9
	KindSetStatus     Kind = 10
	KindRelaunch      Kind = 11
	KindBackOff       Kind = 12
	KindDrain         Kind = 13
	KindStop          Kind = 14
	KindForget        Kind = 15
	KindObserve       Kind = 16
	KindTakeTurns     Kind = 17
	KindNote          Kind = 18
	KindSetLevel      Kind = 19

	// Rollouts and moves use 20 to 29.
	KindRenew       Kind = 20
	KindRollBack    Kind = 21
	KindEndRollout  Kind = 22
	KindDrainNode   Kind = 23
	KindLabelNode   Kind = 24
	KindBeginTask   Kind = 25
	KindEndTask     Kind = 26
	KindStopService Kind = 27
	KindTimeOutTask Kind = 28

	KindReportResponses Kind = 29

	// Authentication uses 30 to 39.
	KindAdmit         Kind = 30
	KindPutToken      Kind = 31
	KindGrant         Kind = 32
	KindRevoke        Kind = 33
	KindAddAuthority  Kind = 34
	KindSetSigner     Kind = 35
	KindDropAuthority Kind = 36
	KindSetGossipKeys Kind = 37

	// Images use 40 to 49.
	KindKeepImage      Kind = 40
	KindHaveImage      Kind = 41
	KindPutRegistry    Kind = 42
	KindRemoveRegistry Kind = 43
	KindDropImage      Kind = 44

	// Certificates use 50 to 59.
	KindSetACME            Kind = 50
	KindPutCertificate     Kind = 51
	KindRequestCertificate Kind = 52
	KindRemoveCertificate  Kind = 53
	KindBeginOrder         Kind = 54
	KindEndOrder           Kind = 55

	// Volumes use 60 to 79.
	KindReportVolumes Kind = 60
	KindShareVolumes  Kind = 61
	KindRemoveVolume  Kind = 62
	KindExpectVolume  Kind = 63
	KindImportVolume  Kind = 64
	KindMoveVolume    Kind = 65
	KindReportMove    Kind = 66
	KindFreezeMove    Kind = 67
	KindFinishMove    Kind = 68
	KindAbortMove     Kind = 69

	// Node resources use 80 to 89.
	KindReportMemory Kind = 80

	// Jobs use 90 to 99.
	KindScheduleJob Kind = 90
	KindRequestJob  Kind = 91
	KindBeginJob    Kind = 92
	KindClaimJob    Kind = 93
	KindEndJob      Kind = 94

	// Reboots use 190 to 199.
	KindBeginReboot   Kind = 190
	KindAdvanceReboot Kind = 191
	KindStopReboot    Kind = 192

	// Readiness uses 155 to 159.
	KindSetReadiness Kind = 155
	KindReportTrial  Kind = 156

	// Standby copies use 100 to 109.
	KindRequestStandby Kind = 100
	KindBeginStandby   Kind = 101
	KindReportStandby  Kind = 102
	KindFreezeStandby  Kind = 103
	KindConfirmStandby Kind = 104
	KindFinishStandby  Kind = 105
	KindAbortStandby   Kind = 106
	KindObserveStandby Kind = 107
	KindDropStandby    Kind = 108

	// The backup repository uses 110 to 119.
	KindSetBackupRepository Kind = 110
	KindReportBackup        Kind = 111
	KindReportPrune         Kind = 112

	// Restores use 120 to 129.
	KindBeginRestore  Kind = 120
	KindReportRestore Kind = 121
	KindFreezeRestore Kind = 122
	KindFinishRestore Kind = 123
	KindAbortRestore  Kind = 124

	// Verifications of backups use 130 to 139.
	KindRequestVerification Kind = 130
	KindBeginVerification   Kind = 131
	KindEndVerification     Kind = 132

	// Leases of volumes use 140 to 144.
	KindConfirmLease Kind = 140

	// Notifications use 160 to 169.
	KindAddNotifyTarget    Kind = 160
	KindRemoveNotifyTarget Kind = 161
	KindUpdateAlerts       Kind = 162
	KindReportDelivery     Kind = 163

	// WireGuard uses 170 to 179.
	KindSetWireGuard    Kind = 170
	KindReportWireGuard Kind = 171

	// Projects use 180 to 189.
	KindPutProject    Kind = 180
	KindRemoveProject Kind = 181
	KindDefineNames   Kind = 182

	KindSetDNSLogin     Kind = 200
	KindSetDNSAddresses Kind = 201
	KindReportDNS       Kind = 202

	// Previews use 210 to 214.
	KindPutPreview    Kind = 210
	KindRemovePreview Kind = 211
	KindPurgePreview  Kind = 212

	// Their sleep uses 215 to 219.
	KindUsePreview     Kind = 215
	KindSleepPreview   Kind = 216
	KindSetPreviewRoom Kind = 217

	// Their data use 220 to 229.
	KindCopyPreviewData  Kind = 220
	KindBeginPreviewCopy Kind = 221

	// The locks of apply use 230 to 234.
	KindLockProject   Kind = 230
	KindUnlockProject Kind = 231

	// The API on port 443 uses 235 to 239.
	KindSetPublicAPI Kind = 235

	// Exports and their restore use 240 to 249.
	KindRequestExport      Kind = 240
	KindReportExport       Kind = 241
	KindSetClusterRestore  Kind = 242
	KindRestoreProject     Kind = 243
	KindRestoreCertificate Kind = 244

	// Checkpoints and other deployments of projects use 145 to 154.
	KindBeginCheckpoint     Kind = 145
	KindCancelCheckpoint    Kind = 146
	KindReportCheckpoint    Kind = 147
	KindRollBackProject     Kind = 148
	KindBeginDataRollback   Kind = 149
	KindAdvanceDataRollback Kind = 150
	KindSetEnv              Kind = 151
)

// commandFormat describes how one kind of command is stored in the log.
type commandFormat struct {
	// version is the version byte that this release writes, and the highest that it reads. Each
	// kind has its own, so an older node keeps running until it meets a changed command.
	version byte
	decode  func(body []byte) (Command, error)
	leveled []leveledField // the fields added after level 1
}

func formatOf[C Command](version byte) commandFormat {
	return commandFormat{version, decodeAs[C], leveledFields(reflect.TypeFor[C]())}
}

// formats is the table of commands. Entries are never removed. A command that is missing here or
// has a higher version was written by a newer release; a node stops when it reads one, because
// guessing would make it diverge.
var formats = [256]commandFormat{
	KindInitCluster:   formatOf[InitCluster](1),
	KindPutNode:       formatOf[PutNode](1),
	KindSetNodeStatus: formatOf[SetNodeStatus](1),
	KindRemoveNode:    formatOf[RemoveNode](1),
	KindPutService:    formatOf[PutService](1),
	KindRemoveService: formatOf[RemoveService](1),
	KindManualScale:   formatOf[ManualScale](1),
	KindDecide:        formatOf[Decide](1),
	KindPlace:         formatOf[Place](1),
	KindSetStatus:     formatOf[SetStatus](1),
	KindRelaunch:      formatOf[Relaunch](1),
	KindBackOff:       formatOf[BackOff](1),
	KindDrain:         formatOf[Drain](1),
	KindStop:          formatOf[Stop](1),
	KindForget:        formatOf[Forget](1),
	KindObserve:       formatOf[Observe](1),
	KindTakeTurns:     formatOf[TakeTurns](1),
	KindNote:          formatOf[Note](1),
	KindSetLevel:      formatOf[SetLevel](1),

	KindRenew:       formatOf[Renew](1),
	KindRollBack:    formatOf[RollBack](1),
	KindEndRollout:  formatOf[EndRollout](1),
	KindDrainNode:   formatOf[DrainNode](1),
	KindLabelNode:   formatOf[LabelNode](1),
	KindBeginTask:   formatOf[BeginTask](1),
	KindEndTask:     formatOf[EndTask](1),
	KindStopService: formatOf[StopService](1),
	KindTimeOutTask: formatOf[TimeOutTask](1),

	KindReportResponses: formatOf[ReportResponses](1),

	KindAdmit:         formatOf[Admit](1),
	KindPutToken:      formatOf[PutToken](1),
	KindGrant:         formatOf[Grant](1),
	KindRevoke:        formatOf[Revoke](1),
	KindAddAuthority:  formatOf[AddAuthority](1),
	KindSetSigner:     formatOf[SetSigner](1),
	KindDropAuthority: formatOf[DropAuthority](1),
	KindSetGossipKeys: formatOf[SetGossipKeys](1),

	KindKeepImage:      formatOf[KeepImage](1),
	KindHaveImage:      formatOf[HaveImage](1),
	KindPutRegistry:    formatOf[PutRegistry](1),
	KindRemoveRegistry: formatOf[RemoveRegistry](1),
	KindDropImage:      formatOf[DropImage](1),

	KindSetACME:            formatOf[SetACME](1),
	KindPutCertificate:     formatOf[PutCertificate](1),
	KindRequestCertificate: formatOf[RequestCertificate](1),
	KindRemoveCertificate:  formatOf[RemoveCertificate](1),
	KindBeginOrder:         formatOf[BeginOrder](1),
	KindEndOrder:           formatOf[EndOrder](1),

	KindReportVolumes: formatOf[ReportVolumes](1),
	KindShareVolumes:  formatOf[ShareVolumes](1),
	KindRemoveVolume:  formatOf[RemoveVolume](1),
	KindExpectVolume:  formatOf[ExpectVolume](1),
	KindImportVolume:  formatOf[ImportVolume](1),
	KindMoveVolume:    formatOf[MoveVolume](1),
	KindReportMove:    formatOf[ReportMove](1),
	KindFreezeMove:    formatOf[FreezeMove](1),
	KindFinishMove:    formatOf[FinishMove](1),
	KindAbortMove:     formatOf[AbortMove](1),

	KindReportMemory: formatOf[ReportMemory](1),

	KindScheduleJob: formatOf[ScheduleJob](1),
	KindRequestJob:  formatOf[RequestJob](1),
	KindBeginJob:    formatOf[BeginJob](1),
	KindClaimJob:    formatOf[ClaimJob](1),
	KindEndJob:      formatOf[EndJob](1),

	KindSetReadiness: formatOf[SetReadiness](1),
	KindReportTrial:  formatOf[ReportTrial](1),

	KindRequestStandby: formatOf[RequestStandby](1),
	KindBeginStandby:   formatOf[BeginStandby](1),
	KindReportStandby:  formatOf[ReportStandby](1),
	KindFreezeStandby:  formatOf[FreezeStandby](1),
	KindConfirmStandby: formatOf[ConfirmStandby](1),
	KindFinishStandby:  formatOf[FinishStandby](1),
	KindAbortStandby:   formatOf[AbortStandby](1),
	KindObserveStandby: formatOf[ObserveStandby](1),
	KindDropStandby:    formatOf[DropStandby](1),

	KindCopyPreviewData:  formatOf[CopyPreviewData](1),
	KindBeginPreviewCopy: formatOf[BeginPreviewCopy](1),

	KindSetBackupRepository: formatOf[SetBackupRepository](1),
	KindReportBackup:        formatOf[ReportBackup](1),
	KindReportPrune:         formatOf[ReportPrune](1),

	KindRequestExport:      formatOf[RequestExport](1),
	KindReportExport:       formatOf[ReportExport](1),
	KindSetClusterRestore:  formatOf[SetClusterRestore](1),
	KindRestoreProject:     formatOf[RestoreProject](1),
	KindRestoreCertificate: formatOf[RestoreCertificate](1),

	KindRequestVerification: formatOf[RequestVerification](1),
	KindBeginVerification:   formatOf[BeginVerification](1),
	KindEndVerification:     formatOf[EndVerification](1),

	KindConfirmLease: formatOf[ConfirmLease](1),

	KindBeginRestore:  formatOf[BeginRestore](1),
	KindReportRestore: formatOf[ReportRestore](1),
	KindFreezeRestore: formatOf[FreezeRestore](1),
	KindFinishRestore: formatOf[FinishRestore](1),
	KindAbortRestore:  formatOf[AbortRestore](1),

	KindAddNotifyTarget:    formatOf[AddNotifyTarget](1),
	KindRemoveNotifyTarget: formatOf[RemoveNotifyTarget](1),
	KindUpdateAlerts:       formatOf[UpdateAlerts](1),
	KindReportDelivery:     formatOf[ReportDelivery](1),

	KindBeginReboot:   formatOf[BeginReboot](1),
	KindAdvanceReboot: formatOf[AdvanceReboot](1),
	KindStopReboot:    formatOf[StopReboot](1),

	KindSetWireGuard:    formatOf[SetWireGuard](1),
	KindReportWireGuard: formatOf[ReportWireGuard](1),

	KindPutProject:    formatOf[PutProject](1),
	KindRemoveProject: formatOf[RemoveProject](1),
	KindDefineNames:   formatOf[DefineNames](1),

	KindUsePreview:     formatOf[UsePreview](1),
	KindSleepPreview:   formatOf[SleepPreview](1),
	KindSetPreviewRoom: formatOf[SetPreviewRoom](1),

	KindLockProject:   formatOf[LockProject](1),
	KindUnlockProject: formatOf[UnlockProject](1),

	KindSetDNSLogin:     formatOf[SetDNSLogin](1),
	KindSetDNSAddresses: formatOf[SetDNSAddresses](1),
	KindReportDNS:       formatOf[ReportDNS](1),

	KindPutPreview:    formatOf[PutPreview](1),
	KindRemovePreview: formatOf[RemovePreview](1),
	KindPurgePreview:  formatOf[PurgePreview](1),

	KindSetPublicAPI: formatOf[SetPublicAPI](1),

	KindBeginCheckpoint:     formatOf[BeginCheckpoint](1),
	KindCancelCheckpoint:    formatOf[CancelCheckpoint](1),
	KindReportCheckpoint:    formatOf[ReportCheckpoint](1),
	KindRollBackProject:     formatOf[RollBackProject](1),
	KindBeginDataRollback:   formatOf[BeginDataRollback](1),
	KindAdvanceDataRollback: formatOf[AdvanceDataRollback](1),
	KindSetEnv:              formatOf[SetEnv](1),
}

// Command is one change of the state.
type Command interface {
	Kind() Kind
	apply(*draft) (any, error)
}
