# loaded: torch trl.trainer.sft_trainer trl.trainer.dpo_trainer
# runs: nightly
import datasets, tokenizers, torch, transformers, trl
torch.manual_seed(0)
words = tokenizers.Tokenizer(tokenizers.models.WordLevel({'<end>': 0, 'a': 1, 'b': 2}, '<end>'))
words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=words, eos_token='<end>', pad_token='<end>')
def small_model():
    return transformers.LlamaForCausalLM(transformers.LlamaConfig(
        vocab_size=3, hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=2))
options = dict(output_dir='out', max_steps=2, per_device_train_batch_size=1, use_cpu=True, bf16=False,
               gradient_accumulation_steps=2, report_to='none', disable_tqdm=True, save_strategy='no')

# case: supervised fine-tuning
# classes: trl.SFTTrainer
rows = datasets.Dataset.from_dict({'text': ['a b a', 'b b', 'a a b']})
trainer = trl.SFTTrainer(small_model(), trl.SFTConfig(**options), train_dataset=rows, processing_class=tokenizer)
trainer.remove_callback(transformers.PrinterCallback)
# %%
print(trainer.train().training_loss)
# %%
print(trainer.train().training_loss, trainer.model.lm_head.weight)

# case: preference optimization
# classes: trl.DPOTrainer
rows = datasets.Dataset.from_dict({'prompt': ['a '] * 3, 'chosen': ['a b'] * 3, 'rejected': ['b b'] * 3})
trainer = trl.DPOTrainer(small_model(), small_model(), trl.DPOConfig(**options), train_dataset=rows,
                         processing_class=tokenizer)
trainer.remove_callback(transformers.PrinterCallback)
# %%
print(trainer.train().training_loss)
# %%
print(trainer.train().training_loss, trainer.model.lm_head.weight)
